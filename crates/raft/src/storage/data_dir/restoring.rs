use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use catga_host::{Files, Host, Open};
use catga_journal::{Backups, LockedFiles, WholeBackup};
use catga_vocabulary::NodeName;

use super::contents::used_data_in;
use super::{DataDir, DataDirError, IDENTITY, INITIAL_MEMBERSHIP, Identity, LOCK, RESTORING};

/// The subdirectories in which a restore creates the log, and the extension of the files in each.
const LOG_PARTS: [(&str, &str); 2] = [("log", ".log"), ("snapshots", ".snapshot")];

/// The directory of a new node while a backup is restored into it. No node can start on it until it
/// is [complete](Self::complete).
#[derive(Debug)]
pub(crate) struct RestoringDir(DataDir);

/// What a directory has that a restore may use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    NoData,
    /// The files of a restore that has failed, or is still running.
    IncompleteRestore,
}

/// # Errors
/// When a restore into the directory was interrupted, or this cannot be determined.
pub(super) fn check_not_restoring(files: &dyn Files, dir: &Path) -> Result<(), DataDirError> {
    if has_file(files, dir, RESTORING)? {
        return Err(DataDirError::IncompleteRestore { dir: dir.to_owned() });
    }
    Ok(())
}

impl RestoringDir {
    /// Starts a restore into `dir`, which must contain no data of a node, for a new node `name`. Removes the files of a
    /// failed restore.
    ///
    /// # Errors
    /// See [`DataDirError`]. The directory is unchanged then, except after an I/O error.
    pub(crate) async fn begin(
        host: &dyn Host,
        dir: &Path,
        name: &NodeName,
    ) -> Result<Self, DataDirError> {
        let files = host.files();
        let unusable = |source| DataDirError::Unusable { dir: dir.to_owned(), source };
        // Before the lock, whose file must not appear in a directory that is rejected.
        check_target(&*files, dir)?;
        files.create_dir(dir).await.map_err(unusable)?;
        let lock = files.lock(&dir.join(LOCK)).map_err(|source| match source.kind() {
            ErrorKind::WouldBlock if has_file(&*files, dir, RESTORING).unwrap_or_default() => {
                DataDirError::RestoreRunning { dir: dir.to_owned() }
            }
            // A node without data waits there beside its backups.
            ErrorKind::WouldBlock => DataDirError::InUse { dir: dir.to_owned() },
            _ => unusable(source),
        })?;
        // Again, since another restore may have completed before this one got the lock.
        let target = check_target(&*files, dir)?;
        let open = match target {
            Target::NoData => Open::Create,
            Target::IncompleteRestore => Open::Write,
        };
        let marker = files.open(&dir.join(RESTORING), open).map_err(unusable)?;
        marker.sync().await.map_err(unusable)?;
        files.sync_dir(dir).await.map_err(unusable)?;
        if target == Target::IncompleteRestore {
            // An identity of the failed restore stays, until `complete` replaces it.
            WholeBackup::remove_leftovers(&*files, dir, &LOG_PARTS).await?;
        }
        let files = Arc::new(LockedFiles::new(files, lock));
        let identity = Identity::generate(host, name);
        let data = DataDir { dir: dir.to_owned(), files, identity };
        data.create_subdirs().await?;
        Ok(Self(data))
    }

    /// The directory that is being restored.
    pub(crate) fn data(&self) -> &DataDir {
        &self.0
    }

    /// Completes the restore; everything else in the directory must be durable.
    pub(crate) async fn complete(self) -> Result<Identity, DataDirError> {
        let DataDir { dir, files, identity } = self.0;
        identity.write(&*files, &dir.join(IDENTITY)).await?;
        let unusable = |source| DataDirError::Unusable { dir: dir.clone(), source };
        files.remove(&dir.join(RESTORING)).map_err(unusable)?;
        files.sync_dir(&dir).await.map_err(unusable)?;
        Ok(identity)
    }
}

/// Fails if `dir` has backups, or the data of a node.
fn check_target(files: &dyn Files, dir: &Path) -> Result<Target, DataDirError> {
    if Backups::has_manifest_in(files, dir) {
        return Err(DataDirError::HasBackups { dir: dir.to_owned() });
    }
    if has_file(files, dir, RESTORING)? && !has_had_node(files, dir)? {
        return Ok(Target::IncompleteRestore);
    }
    match used_data_in(files, dir)? {
        Some(found) => Err(DataDirError::NotEmpty { dir: dir.to_owned(), found }),
        None => Ok(Target::NoData),
    }
}

/// True if a node may have run on the files in `dir`, whatever a marker says. After a failed restore, an operator may
/// have copied a survivor's files there. Or a node whose journal is on servers, which ignores the marker, has started.
fn has_had_node(files: &dyn Files, dir: &Path) -> Result<bool, DataDirError> {
    match Identity::read(files, &dir.join(IDENTITY)) {
        Ok(None | Some(Identity { has_log: false, .. })) => {
            has_file(files, dir, INITIAL_MEMBERSHIP)
        }
        Ok(Some(_)) | Err(_) => Ok(true),
    }
}

fn has_file(files: &dyn Files, dir: &Path, name: &str) -> Result<bool, DataDirError> {
    match files.open(&dir.join(name), Open::Read) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(source) => Err(DataDirError::Unusable { dir: dir.to_owned(), source }),
    }
}
