use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::{MachineCheck, Severity, existing};

/// Reports the destination of standard error, to which a node logs.
pub(super) fn check(dir: &Path) -> MachineCheck {
    let stream = io::stderr().as_fd().try_clone_to_owned().map(File::from);
    let (severity, found) = match stream.and_then(|stream| stream.metadata()) {
        // Only Linux has this file.
        Ok(stream) => evaluate(&stream, fs::read_link("/proc/self/fd/2").ok(), dir),
        Err(error) => {
            (Severity::Warning, format!("standard error is closed, so there is no log: {error}"))
        }
    };
    MachineCheck::new("log", severity, found)
}

fn evaluate(stream: &Metadata, path: Option<PathBuf>, data_dir: &Path) -> (Severity, String) {
    let kind = stream.file_type();
    let path = path.unwrap_or_default();
    let path = path.display();
    let found = if kind.is_fifo() {
        "standard error is a pipe".to_owned()
    } else if kind.is_socket() {
        "standard error is a socket, such as journald's".to_owned()
    } else if kind.is_file() {
        let is_beside =
            fs::metadata(existing(data_dir)).is_ok_and(|data| data.dev() == stream.dev());
        let beside = if is_beside { ", on the disk of the data" } else { "" };
        format!("standard error is the file {path}{beside}: make sure that it is rotated")
    } else if path.to_string() == "/dev/null" {
        return (Severity::Warning, "standard error is /dev/null: the log is lost".to_owned());
    } else {
        format!("standard error is {path}")
    };
    (Severity::Good, found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_destination_of_the_log_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node1.log");
        let file = File::create(&path).expect("made").metadata().expect("a file");
        let (severity, found) = evaluate(&file, Some(path), dir.path());
        assert!(
            severity == Severity::Good && found.contains("node1.log, on the disk of the data"),
            "{found}"
        );
        let null = File::open("/dev/null").expect("a device").metadata().expect("a device");
        assert_eq!(evaluate(&null, Some("/dev/null".into()), dir.path()).0, Severity::Warning);
        let (_reader, pipe) = io::pipe().expect("a pipe");
        let pipe = File::from(std::os::fd::OwnedFd::from(pipe)).metadata().expect("a pipe");
        assert_eq!(evaluate(&pipe, None, dir.path()).1, "standard error is a pipe");
    }
}
