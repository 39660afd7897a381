//! Checks whether a machine meets the needs of a node, and changes nothing. Each check has a result with a severity.

mod clock;
mod disk_space;
mod file_system;
mod log_stream;
mod names;
mod open_files;

use std::path::{Path, PathBuf};

pub(crate) use self::file_system::{is_in_memory, unmounted_volume};

/// What [`Host::check_machine`](crate::Host::check_machine) checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineNeeds {
    /// The data directory of the node.
    pub data_dir: PathBuf,
    /// The addresses of the other nodes, as `host:port`.
    pub peers: Vec<String>,
}

/// The result of one check of the machine.
///
/// ```
/// use catga_host::{MachineCheck, Severity};
///
/// let check = MachineCheck::new("room", Severity::Warning, "900 MiB are left");
/// assert_eq!(check.to_string(), "room: 900 MiB are left");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MachineCheck {
    /// The subject: `open files`, `file system`, `room`, `clock`, `names`, `log`.
    pub about: &'static str,
    /// How serious the finding is.
    pub severity: Severity,
    /// The finding, and the remedy if there is a problem.
    pub found: String,
}

/// How serious the result of a check is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// No problem.
    Good,
    /// A node can run, but the problem may stop it later or make a failure worse.
    Warning,
    /// A node cannot run.
    Error,
}

impl MachineCheck {
    /// The result of the check of `about`.
    pub fn new(about: &'static str, severity: Severity, found: impl Into<String>) -> Self {
        Self { about, severity, found: found.into() }
    }
}

crate::format_as!(Display for MachineCheck, |check| "{}: {}", check.about, check.found);

/// Runs all checks. They change nothing.
pub(crate) async fn check(needs: MachineNeeds) -> Vec<MachineCheck> {
    let MachineNeeds { data_dir, peers } = needs;
    vec![
        open_files::check(),
        file_system::check(&data_dir),
        disk_space::check(&data_dir),
        clock::check(&data_dir),
        names::check(peers).await,
        log_stream::check(&data_dir),
    ]
}

/// The canonical path of the part of `path` that exists.
fn existing(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let found = path.ancestors().find_map(|part| part.canonicalize().ok());
    found.unwrap_or_else(|| PathBuf::from("/"))
}

/// Formats a size, such as `512 MiB` or `1.5 GiB`.
fn size(bytes: u64) -> String {
    let mib = bytes as f64 / f64::from(1 << 20);
    if mib < 1024.0 { format!("{mib:.0} MiB") } else { format!("{:.1} GiB", mib / 1024.0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_subject_has_one_result() {
        let dir = tempfile::tempdir().expect("a directory");
        let data_dir = dir.path().join("not/there/yet");
        let checks = check(MachineNeeds { data_dir: data_dir.clone(), peers: Vec::new() }).await;
        let about: Vec<_> = checks.iter().map(|check| check.about).collect();
        assert_eq!(about, ["open files", "file system", "room", "clock", "names", "log"]);
        for check in &checks {
            assert!(!check.found.is_empty() && !check.found.contains('\n'), "{check}");
        }
        assert!(!data_dir.exists(), "a check creates nothing");
    }

    #[test]
    fn sizes_have_units() {
        assert_eq!((size(900 << 20), size(3 << 29)), ("900 MiB".into(), "1.5 GiB".into()));
    }
}
