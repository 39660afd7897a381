use std::any::Any;
use std::path::{Component, Path, PathBuf};

use catga_host::{Host, MachineCheck, MachineNeeds, Severity, TokioHost};
use catga_journal::Backups;
use catga_runtime::{Backend, StartFault};

/// Checks whether a node with `backend`, a [`DataDir`](crate::DataDir) or a [`Cluster`](crate::Cluster), can run
/// on this machine: its options, the limit of open files, the file system and its free space, the clock, the names
/// of the members, and the destination of standard error. The permissions of its files, its address and the local
/// secret are listed only if they are errors.
///
/// It changes nothing, and the node may be running. A node logs the same checks when it starts.
///
/// ```no_run
/// # async fn example() -> catga::Result<()> {
/// use catga::host::Severity;
///
/// let checks = catga::tools::doctor(&catga::Cluster::from_env()?).await;
/// for check in checks.iter().filter(|check| check.severity > Severity::Good) {
///     println!("{check}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Panics
/// Outside a tokio runtime.
pub async fn doctor<B: Backend>(backend: &B) -> Vec<MachineCheck>
where
    for<'a> MachineNeeds: From<&'a B>,
{
    let mut faults = Vec::new();
    backend.check(&mut faults);
    let check =
        |fault: StartFault| MachineCheck::new("options", Severity::Error, format!("{fault}"));
    let mut checks: Vec<_> = faults.into_iter().map(check).collect();
    let host = TokioHost::current();
    let needs = MachineNeeds::from(backend);
    let cluster = (backend as &dyn Any).downcast_ref::<crate::Cluster>();
    if let Some(cluster) = cluster
        && checks.is_empty()
    {
        checks.extend(cluster.check_start(&host).await);
    }
    if let Err(error) = catga_raft::DataDir::check_access(&needs.data_dir) {
        checks.push(MachineCheck::new("data directory", Severity::Error, error.to_string()));
    }
    if let Some(machine) = host.check_machine(needs) {
        checks.extend(machine.await);
    }
    checks
}

/// Checks whether the node with its data in `data_dir` could write to `backups`. It changes no backup. A problem is a
/// warning, since the node can run without backups. A bucket blocks the thread, and gets the small object `probe`, as
/// from each node.
///
/// ```no_run
/// # async fn example() {
/// let backups = catga::admin::Backups::new("/backups/shop");
/// println!("{}", catga::tools::check_backups(&backups, "data/node1".as_ref()).await);
/// # }
/// ```
///
/// # Panics
/// Outside a tokio runtime.
pub async fn check_backups(backups: &Backups, data_dir: &Path) -> MachineCheck {
    let dir = backups.dir();
    let (severity, found) = match backup_problem(backups, data_dir).await {
        Some(why) => (Severity::Warning, format!("every backup to BACKUP_DIR will fail: {why}")),
        None if !Backups::is_url(dir) && resolved(dir).starts_with(resolved(data_dir)) => {
            let why = "is inside the data directory, so the backups would be lost with it";
            (Severity::Warning, format!("{} {why}", dir.display()))
        }
        None if !Backups::is_url(dir) && !dir.exists() => {
            let why = "does not exist, so a first start waits: mount its volume, or create it";
            (Severity::Warning, format!("{} {why}", dir.display()))
        }
        None => (Severity::Good, format!("{} is usable", dir.display())),
    };
    MachineCheck::new("backups", severity, found)
}

async fn backup_problem(backups: &Backups, data_dir: &Path) -> Option<String> {
    let host = TokioHost::current();
    let dir = backups.dir();
    if Backups::is_url(dir) {
        let prepared = super::locate(backups.clone()).prepare(&host.files()).await;
        return prepared.err().map(|error| error.to_string());
    }
    if resolved(dir) == resolved(data_dir) {
        return Some(format!("{} is the data directory: choose another one", dir.display()));
    }
    // Skips a missing directory, which `prepare` would create.
    if dir.is_dir()
        && let Err(error) = backups.prepare(&host.files()).await
    {
        return Some(error.to_string());
    }
    let needs = MachineNeeds { data_dir: dir.to_owned(), peers: Vec::new() };
    let is_unwritable =
        |check: &MachineCheck| check.about == "file system" && check.severity == Severity::Error;
    host.check_machine(needs)?.await.into_iter().find(is_unwritable).map(|check| check.found)
}

/// The canonical path of the part that exists, followed by the rest.
fn resolved(path: &Path) -> PathBuf {
    let Ok(absolute) = std::path::absolute(path) else { return path.to_owned() };
    absolute.components().fold(PathBuf::new(), |mut known, part| {
        if part == Component::ParentDir {
            known.pop();
        } else {
            known.push(part);
        }
        known.canonicalize().unwrap_or(known)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cluster, DataDir};

    #[tokio::test]
    async fn options_and_the_machine_are_checked() {
        let dir = tempfile::tempdir().expect("a directory");
        let about =
            |checks: Vec<MachineCheck>| checks.iter().map(|check| check.about).collect::<Vec<_>>();
        let machine = ["open files", "file system", "room", "clock", "names", "log"];
        assert_eq!(about(doctor(&DataDir::new(dir.path())).await), machine);
        let cluster = Cluster::new("c", ["http://localhost:5001", "here"]).data_dir(dir.path());
        let checks = doctor(&cluster).await;
        assert!(checks[0].found.contains("cannot be here"), "{}", checks[0]);
        assert_eq!(about(checks), [&["options"][..], &machine].concat());
    }

    #[cfg(unix)]
    #[test]
    fn a_missing_path_is_resolved_through_its_ancestors() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let dir = dir.path().canonicalize()?;
        std::fs::create_dir_all(dir.join("data/node"))?;
        std::os::unix::fs::symlink("data/node", dir.join("link"))?;
        for (path, expected) in [
            ("link/backups", "data/node/backups"),
            ("link/../backups", "data/backups"),
            ("data/../backups", "backups"),
            ("missing/../backups", "backups"),
        ] {
            assert_eq!(resolved(&dir.join(path)), dir.join(expected), "{path}");
        }
        Ok(())
    }
}
