//! The log file of a process: its standard error.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use catga::host::Disk;

/// The length at which a log is rotated.
const BYTES_MAX: u64 = 16 << 20;

/// Opens the log at `path` for appending. Returns its current length too.
pub(super) fn open(path: &Path) -> io::Result<(File, u64)> {
    Disk::create_private_dir(path.parent().unwrap_or(Path::new(".")))?;
    let log = Disk::private_file().create(true).append(true).open(path)?;
    let len = log.metadata()?.len();
    Ok((log, len))
}

/// Reads the log from the byte `from` on.
pub(super) fn read(path: &Path, from: u64) -> String {
    let log = fs::read(path).unwrap_or_default();
    let from = usize::try_from(from).unwrap_or(0).min(log.len());
    String::from_utf8_lossy(&log[from..]).into_owned()
}

/// Moves a long log to a file with the suffix `.1`. Returns true if it did.
///
/// The log is copied and truncated, since the process keeps its file open. Lines that it writes in
/// between are lost.
pub(super) fn rotate(path: &Path) -> io::Result<bool> {
    rotate_beyond(BYTES_MAX, path)
}

fn rotate_beyond(bytes_max: u64, path: &Path) -> io::Result<bool> {
    if fs::metadata(path)?.len() <= bytes_max {
        return Ok(false);
    }
    let rotated = rotated_path(path);
    if fs::copy(path, &rotated).is_err() {
        // Without space for a copy, the old lines are dropped: the data needs the space.
        let _ = fs::remove_file(&rotated);
    }
    OpenOptions::new().write(true).open(path)?.set_len(0)?;
    Ok(true)
}

fn rotated_path(path: &Path) -> PathBuf {
    let mut rotated = OsString::from(path);
    rotated.push(".1");
    rotated.into()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[cfg(unix)]
    #[test]
    fn a_new_directory_is_closed_to_other_users() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().expect("a directory");
        open(&dir.path().join("data/node1.log")).expect("opened");
        assert_eq!(dir.path().join("data").metadata().expect("made").mode() & 0o7, 0);
    }

    #[test]
    fn a_long_log_is_rotated_and_one_old_file_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node1.log");
        let (mut log, len) = open(&path).expect("opened");
        assert_eq!(len, 0);
        for (line, is_rotated) in [("one\n", false), ("two\n", true), ("three\n", true)] {
            log.write_all(line.as_bytes()).expect("written");
            assert_eq!(rotate_beyond(5, &path).expect("checked"), is_rotated, "{line}");
        }
        log.write_all(b"four\n").expect("written");
        let logs = (read(&path, 0), read(&rotated_path(&path), 0));
        assert_eq!(logs, ("four\n".into(), "three\n".into()));
    }
}
