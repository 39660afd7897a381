//! The data directory of a node: its identity, its lock and its layout.
//!
//! A path and the node's name go in, and a locked [`DataDir`] comes out. An [`Inspection`] reads a directory without
//! changing it.

mod access;
mod backup;
mod contents;
mod error;
mod identity;
mod inspection;
mod restoring;

#[cfg(test)]
mod fuzz;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Files, Host};
use catga_journal::{Backups, LockedFiles};
use catga_vocabulary::NodeName;

use self::contents::{data_in, has_log};
use catga_journal::segment::{FileKind, read_whole};

pub use self::error::DataDirError;
pub use self::identity::Identity;
pub use self::inspection::Inspection;
pub(crate) use self::restoring::RestoringDir;

/// The file with the identity of the node.
const IDENTITY: &str = "identity";
const LOCK: &str = "lock";
/// The marker of an incomplete restore.
const RESTORING: &str = "restoring";
/// The file with the initial membership of the cluster.
const INITIAL_MEMBERSHIP: &str = "charter";

/// The directory of one node, used by this process alone.
///
/// ```text
/// identity     the node's name and id, and whether it ever had a log
/// charter      the initial membership of its cluster, if it has peers
/// lock         locked by the process that uses the directory
/// restoring    exists while a backup is restored
/// log/         the segments of the Raft log
/// reserve/     files that are deleted to free space when the disk is full
/// snapshots/   the log ids from which a restart can resume
/// journal/     checkpoints, history and indexes, also partly received ones
/// views/       the state of projections
/// subscribers/ the cursors of subscribers that run on every node
/// ```
///
/// The file `backup-directories` says where the program has made backups. Other files in it are ignored.
#[derive(Clone, Debug)]
pub struct DataDir {
    dir: PathBuf,
    files: Arc<LockedFiles>,
    identity: Identity,
}

impl DataDir {
    /// Opens and locks the directory `dir` for the node `name`; creates it if it does not exist.
    ///
    /// # Errors
    /// See [`DataDirError`]. An existing directory is unchanged then.
    ///
    /// # Cancel safety
    /// A directory that was partly created is completed by the next call.
    pub async fn open(
        host: &Arc<dyn Host>,
        dir: &Path,
        name: &NodeName,
    ) -> Result<Self, DataDirError> {
        let files = host.files();
        let unusable = |source| DataDirError::Unusable { dir: dir.to_owned(), source };
        files.create_dir(dir).await.map_err(|error| unusable(access::explain(dir, error)))?;
        let lock = files.lock(&dir.join(LOCK)).map_err(|source| match source.kind() {
            std::io::ErrorKind::WouldBlock => DataDirError::InUse { dir: dir.to_owned() },
            _ => unusable(source),
        })?;
        let files = Arc::new(LockedFiles::new(files, lock));
        restoring::check_not_restoring(&*files, dir)?;
        let path = dir.join(IDENTITY);
        if let Ok(Some(_)) = read_whole(&*files, &path, FileKind::TapeIdentity) {
            return Err(DataDirError::OnServers { dir: dir.to_owned() });
        }
        let identity = match Identity::read(&*files, &path)? {
            Some(identity) => identity,
            None => {
                if let Some(other) = data_without_identity(&*files, dir, name)? {
                    return Err(DataDirError::NoIdentity { dir: dir.to_owned(), other });
                }
                if Backups::has_manifest_in(&*files, dir) {
                    return Err(DataDirError::HasBackups { dir: dir.to_owned() });
                }
                let identity = Identity::generate(&**host, name);
                identity.write(&*files, &path).await?;
                identity
            }
        };
        if identity.name != *name {
            return Err(DataDirError::WrongNode {
                dir: dir.to_owned(),
                owner: identity.name,
                name: name.clone(),
            });
        }
        let data = Self { dir: dir.to_owned(), files, identity };
        data.create_subdirs().await?;
        if data.identity.has_log && !data.has_log()? {
            return Err(DataDirError::LogMissing { dir: data.log() });
        }
        // A process that crashed may have left directory entries that a power loss would undo: the
        // initial membership, or a snapshot for which the log was purged.
        for dir in [data.dir.clone(), data.snapshots()] {
            data.files.sync_dir(&dir).await.map_err(unusable)?;
        }
        Ok(data)
    }

    /// Creates the missing subdirectories.
    async fn create_subdirs(&self) -> Result<(), DataDirError> {
        let parts =
            [self.log(), self.snapshots(), self.journal(), self.views(), self.subscribers()];
        for part in parts {
            let made = self.files.create_dir(&part).await;
            made.map_err(|source| DataDirError::Unusable { dir: part, source })?;
        }
        Ok(())
    }

    /// True if it contains log segments.
    ///
    /// # Errors
    /// When the directory cannot be listed.
    pub(crate) fn has_log(&self) -> Result<bool, DataDirError> {
        let log = self.log();
        let has_log = has_log(&*self.files, &log);
        has_log.map_err(|source| DataDirError::Unusable { dir: log, source })
    }

    /// Records that the node has a log. From now on, a missing log is an error.
    pub(crate) async fn record_log(&self) -> Result<(), DataDirError> {
        if self.identity.has_log {
            return Ok(());
        }
        let identity = Identity { has_log: true, ..self.identity.clone() };
        Ok(identity.write(&*self.files, &self.dir.join(IDENTITY)).await?)
    }

    /// The identity of the node.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The files in it. The directory stays locked until they are dropped.
    pub fn files(&self) -> Arc<dyn Files> {
        Arc::clone(&self.files) as Arc<dyn Files>
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The file with the initial membership, which exists if the node has peers.
    pub fn initial_membership(&self) -> PathBuf {
        self.dir.join(INITIAL_MEMBERSHIP)
    }

    /// The directory of the log.
    pub fn log(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// The directory of the snapshots.
    pub fn snapshots(&self) -> PathBuf {
        self.dir.join("snapshots")
    }

    /// The directory of checkpoints, history and indexes.
    pub fn journal(&self) -> PathBuf {
        self.dir.join("journal")
    }

    /// The directory of the projections.
    pub fn views(&self) -> PathBuf {
        self.dir.join("views")
    }

    /// The directory of the cursors of subscribers that run on every node.
    pub fn subscribers(&self) -> PathBuf {
        self.dir.join("subscribers")
    }

    /// Releases the lock, even if the files are still in use. To be called once nothing is written
    /// any more.
    pub fn release(&self) {
        self.files.release();
    }
}

/// Finds node data in `dir`, which has no identity, or in its subdirectory `name`: nodes that share
/// a machine may each have a subdirectory.
fn data_without_identity(
    files: &dyn Files,
    dir: &Path,
    name: &NodeName,
) -> Result<Option<String>, DataDirError> {
    let below = dir.join(name.as_str());
    match data_in(files, dir)? {
        None if below.parent() == Some(dir) => {
            let found = data_in(files, &below)?;
            Ok(found.map(|found| format!("{}/{found}", name.as_str())))
        }
        found => Ok(found),
    }
}
