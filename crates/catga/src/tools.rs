//! Checks machines; verifies and dumps the data of stopped nodes; lists, verifies and restores backups; checks that
//! a release can run on stored data.
//!
//! With the feature `s3`, each directory of backups may be `s3://BUCKET/PREFIX`.

mod copy;
mod doctor;
mod dump;
mod events;
mod location;
mod release;
mod restore;
mod sagas;
#[cfg(feature = "servers")]
mod servers;
mod stopped;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use catga_host::{Disk, Files};
use catga_journal::{ArchivedSegments, Backup, BackupError, Backups, DumpedEffect};
use catga_raft::{DataDir, Inspection};
use catga_vocabulary::{Fault, FaultCode};

pub use self::doctor::{check_backups, doctor};
pub use self::dump::dump;
pub use self::events::{
    CheckedEvents, EventCheck, EventReaders, Rebuild, RebuiltView, SampledEvent, TenantSurvey,
    UnreadableEvent, check_events, check_shards, check_without_ended, sample_events,
};
use self::location::backups_in;
pub(crate) use self::location::bucket_at;
#[doc(hidden)]
pub use self::location::locate;
#[doc(hidden)]
pub use self::release::CheckRequest;
pub(crate) use self::release::answer as answer_check;
pub use self::release::{ReleaseCheck, UnreadableEvents, check_release};
pub use self::restore::{Restored, restore, restore_backup, restore_on};
pub use self::sagas::check_sagas;
#[cfg(feature = "servers")]
pub use self::servers::{lost_entries, restore_backup_to, restore_to, restore_to_on};
pub use self::stopped::{back_up_stopped, back_up_stopped_on};
pub use catga_journal::{FileReport, ParseWhichError, StoppedBackup, Which};
pub use catga_raft::RestoreError;
#[doc(hidden)]
pub use catga_runtime::CHECK_VARIABLE;

/// Verifies all files in `dir` without changing them. `dir` is a data directory, a directory of backups or an
/// [archive](crate::DataDir::archive). Each report describes the contents of a file, or where it is corrupt. For
/// backups, missing and unused files are reported too.
///
/// ```no_run
/// for file in catga::tools::verify("data/node1")? {
///     match &file.found {
///         Ok(holds) => println!("ok       {}: {holds}", file.path.display()),
///         Err(damage) => println!("DAMAGED  {}: {damage}", file.path.display()),
///     }
/// }
/// # Ok::<_, catga::Fault>(())
/// ```
///
/// # Errors
/// When `dir` does not exist, is none of these, or is in use.
pub fn verify(dir: impl AsRef<Path>) -> Result<Vec<FileReport>, Fault> {
    let files: Arc<dyn Files> = Arc::new(Disk);
    let dir = dir.as_ref();
    // `inspect` reports a directory that cannot be listed.
    if let Some(backups) = backups_in(&*files, dir) {
        let reports = backups.verify(&files);
        // A URL does not tell what it has.
        if matches!(reports, Err(BackupError::NotBackups { .. }))
            && let Some(archived) = archive_in(&files, dir)
        {
            return Ok(archived.verify());
        }
        return reports.map_err(|error| Fault::new(FaultCode::Unreadable, error.to_string()));
    }
    if let Some(archived) = archive_in(&files, dir) {
        return Ok(archived.verify());
    }
    #[cfg(feature = "servers")]
    if let Some(on_servers) = catga_tape::DataDir::inspect(&files, dir)? {
        return Ok(on_servers.verify());
    }
    Ok(inspect(&files, dir)?.verify())
}

/// As [`verify`], for the files of one backup in the directory `dir`.
///
/// ```no_run
/// use catga::tools::{Which, verify_backup};
///
/// let files = verify_backup("/backups/shop", Which::Latest)?;
/// assert!(files.iter().all(|file| file.found.is_ok()));
/// # Ok::<_, catga::admin::BackupError>(())
/// ```
///
/// # Errors
/// When `dir` is not a directory of backups, is in use, or lacks that backup.
pub fn verify_backup(dir: impl AsRef<Path>, which: Which) -> Result<Vec<FileReport>, BackupError> {
    let files: Arc<dyn Files> = Arc::new(Disk);
    locate(Backups::new(dir.as_ref())).verify_one(&files, which)
}

/// Passes each effect in the data directory or archive `dir` to `each`, in order, until that returns false.
fn read_effects(
    files: &Arc<dyn Files>,
    dir: &Path,
    which: Option<Which>,
    each: &mut dyn FnMut(DumpedEffect) -> bool,
) -> Result<(), Fault> {
    if let Some(archived) = archive_in(files, dir)
        && which.is_none()
    {
        return archived.effects(each);
    }
    #[cfg(feature = "servers")]
    if let Some(on_servers) = catga_tape::DataDir::inspect(files, dir)? {
        check_no_backup(dir, which)?;
        return on_servers.effects(each);
    }
    let inspection = inspect(files, dir)?;
    check_no_backup(dir, which)?;
    inspection.effects(each)
}

/// The archived segments in `dir`, if it has any.
fn archive_in(files: &Arc<dyn Files>, dir: &Path) -> Option<ArchivedSegments> {
    Some(ArchivedSegments::new(Arc::clone(files), dir).in_objects(bucket_at(dir)))
        .filter(|archived| !archived.is_empty())
}

/// Opens the data directory of a stopped node that has its own log.
fn inspect(files: &Arc<dyn Files>, dir: &Path) -> Result<Inspection, Fault> {
    use std::io::ErrorKind::{NotADirectory, NotFound};
    #[cfg(feature = "servers")]
    if let Ok(Some(_)) = catga_tape::DataDir::owner(&**files, dir) {
        let dir = dir.display();
        let message = format!(
            "{dir} belongs to a node whose journal is on servers: make a backup, such as by `backup --stopped \
             {dir} --into BACKUP_DIR`, and inspect that"
        );
        return Err(Fault::new(FaultCode::Unreadable, message));
    }
    match files.list(dir) {
        Err(error) if matches!(error.kind(), NotADirectory | NotFound) => {
            let message = format!("no such directory: {}", dir.display());
            Err(Fault::new(FaultCode::NotFound, message))
        }
        _ => Ok(DataDir::inspect(files, dir)?),
    }
}

/// Fails if `which` selects a backup, since `dir` is a data directory.
fn check_no_backup(dir: &Path, which: Option<Which>) -> Result<(), Fault> {
    let Some(which) = which else { return Ok(()) };
    let why = format!("there is no backup `{which}` in {}: it is a data directory", dir.display());
    Err(Fault::new(FaultCode::Unreadable, why))
}

/// Returns the backups in `dir` by their numbers, the oldest first, with an error for each corrupt manifest. It
/// reads only the manifests.
///
/// ```no_run
/// for (number, backup) in catga::tools::backups("/backups/shop")? {
///     match backup {
///         Ok(backup) => println!("{number} of {}: all up to {}", backup.at, backup.position),
///         Err(damage) => println!("{number} is damaged: {damage}"),
///     }
/// }
/// # Ok::<_, catga::admin::BackupError>(())
/// ```
///
/// # Errors
/// When `dir` is not a directory of backups.
pub fn backups(
    dir: impl AsRef<Path>,
) -> Result<BTreeMap<u64, Result<Backup, BackupError>>, BackupError> {
    let files: Arc<dyn Files> = Arc::new(Disk);
    let (all, _) = locate(Backups::new(dir.as_ref())).list_newest(&files, usize::MAX)?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_directory_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("file");
        std::fs::write(&file, "").expect("written");
        for missing in [dir.path().join("none"), file] {
            let expected = format!("not-found: no such directory: {}", missing.display());
            assert_eq!(
                verify(&missing).expect_err("the directory is missing").to_string(),
                expected
            );
            let error = dump(&missing, &mut Vec::new()).expect_err("the directory is missing");
            assert!(error.to_string().ends_with(&expected), "{error}");
        }
    }
}
