use std::path::Path;

use rustix::fs::{StatVfs, statvfs};

use super::{MachineCheck, Severity, existing, size};

/// Two segments of the log and a small checkpoint.
const LEAST_BYTES: u64 = 64 << 20;

/// Below this, an operator has little time to free some space.
const ENOUGH_BYTES: u64 = 1 << 30;

const LEAST_FILES: u64 = 1000;

pub(super) fn check(dir: &Path) -> MachineCheck {
    let dir = existing(dir);
    match statvfs(&dir) {
        Ok(free) => with_size_limit(evaluate(&free, &dir), crate::file_size_limit::limit()),
        Err(error) => {
            let found = format!("cannot get the free space of {}: {error}", dir.display());
            MachineCheck::new("room", Severity::Warning, found)
        }
    }
}

fn evaluate(free: &StatVfs, dir: &Path) -> MachineCheck {
    let bytes = free.f_bavail.saturating_mul(free.f_frsize);
    let left = format!("{} are left at {}", size(bytes), dir.display());
    let rejected = "without free space, the node rejects commands";
    let (severity, found) = match bytes {
        // Some file systems have no limit of files, and report 0.
        _ if free.f_files > 0 && free.f_favail < LEAST_FILES => {
            let files = free.f_favail;
            (Severity::Error, format!("{left}, but only for {files} files (`df -i`): {rejected}"))
        }
        ENOUGH_BYTES.. => (Severity::Good, left),
        LEAST_BYTES.. => (Severity::Warning, format!("{left}: {rejected}")),
        _ => {
            let least = size(LEAST_BYTES);
            (Severity::Error, format!("{left}, and a node needs {least}: {rejected}"))
        }
    };
    MachineCheck::new("room", severity, found)
}

/// Adds the limit of the size of files. The index and the checkpoints grow with the data, so they reach any limit.
fn with_size_limit(check: MachineCheck, limit: Option<u64>) -> MachineCheck {
    let Some(limit) = limit else { return check };
    let severity = if limit < LEAST_BYTES { Severity::Error } else { Severity::Warning };
    let found = format!(
        "{}; a file can have only {}, and the disk counts as full when one reaches that: remove the limit \
         (LimitFSIZE= of systemd, `ulimit -f`)",
        check.found,
        size(limit)
    );
    MachineCheck::new(check.about, severity.max(check.severity), found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_of_the_size_of_files_is_reported() {
        let with = |limit| with_size_limit(MachineCheck::new("room", Severity::Good, ""), limit);
        assert_eq!(with(None).severity, Severity::Good);
        assert_eq!(with(Some(4 << 30)).severity, Severity::Warning);
        let small = with(Some(1 << 20));
        assert!(small.severity == Severity::Error && small.found.contains("1 MiB"), "{small}");
    }

    #[test]
    fn too_little_space_and_too_few_files_are_reported() {
        let dir = Path::new("/");
        let now = statvfs(dir).expect("a file system");
        let with = |bytes, files| {
            evaluate(
                &StatVfs { f_bavail: bytes, f_frsize: 1, f_favail: files, f_files: 1 << 20, ..now },
                dir,
            )
        };
        assert_eq!(with(2 << 30, 1 << 20).severity, Severity::Good);
        assert_eq!(with(900 << 20, 1 << 20).severity, Severity::Warning);
        assert_eq!(with(1 << 20, 1 << 20).severity, Severity::Error);
        let files = with(2 << 30, 3);
        assert!(files.severity == Severity::Error && files.found.contains("3 files"), "{files}");
    }
}
