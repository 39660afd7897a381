//! Restores a backup into the data directory of a new node.
//!
//! The node is a cluster of one that other nodes can join. It gets its own id, store and
//! incarnation, so no member of the original cluster accepts it, and positions of that cluster are
//! not valid here. Its log is empty and begins after the backup, so nodes that join start with a
//! snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{BoxFuture, Host};
use catga_journal::{BackupError, LogIndex, LogSnapshot, WholeBackup};
use catga_vocabulary::{Fault, FaultCode, NodeName};
use openraft::storage::RaftLogStorage;
use openraft::{Membership as Members, SnapshotMeta};

use crate::raft::records::id_of;
use crate::storage::data_dir::RestoringDir;
use crate::{
    DataDir, DataDirError, Identity, LogStorage, Membership, Node, Snapshot, SnapshotError,
    SnapshotFiles, SnapshotStore, StorageError, StorageOptions, Vote,
};

/// Why a backup was not restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The backup cannot be used.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The target directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DataDirError),
    /// The new node's log cannot be written.
    #[error(transparent)]
    Log(#[from] StorageError),
    /// The snapshot that the node starts from cannot be written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// An I/O operation failed.
    #[error("{}: {source}", dir.display())]
    Machine {
        /// The target directory.
        dir: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// Restores `backup` into the data directory `dir` of a new node `name`; durable when this returns.
///
/// Blocks the current thread.
///
/// # Errors
/// When the directory contains data of a node, which is left unchanged; or when an I/O operation fails or the backup
/// has changed. Then a node fails to start on the partial data, and the next restore replaces that.
///
/// # Cancel safety
/// As after a failed I/O operation.
pub fn restore<'a>(
    host: &'a Arc<dyn Host>,
    backup: &'a WholeBackup,
    dir: &'a Path,
    name: &'a NodeName,
) -> BoxFuture<'a, Result<Identity, RestoreError>> {
    // Boxed, so that it is compiled once here instead of in each application.
    Box::pin(async move {
        let restoring = RestoringDir::begin(&**host, dir, name).await?;
        let data = restoring.data();
        let files = data.files();
        let incarnation = data.identity().incarnation;
        backup.prepare_first_start(&*files, data.path(), incarnation).await?;
        let snapshot = backup.restore(&files, &data.journal(), incarnation).await?;
        backup.restore_views(&*files, data.path()).await?;
        create_log(host, data, snapshot).await?;
        Ok(restoring.complete().await?)
    })
}

/// Creates the empty log of a cluster of one whose state is `snapshot`.
async fn create_log(
    host: &Arc<dyn Host>,
    data: &DataDir,
    snapshot: LogSnapshot,
) -> Result<(), RestoreError> {
    let io_error = |source| RestoreError::Machine { dir: data.path().to_owned(), source };
    let Identity { id, name, store, .. } = data.identity().clone();
    let LogIndex { term, index } = snapshot.upto.unwrap_or_default();
    let last = id_of(term, id, index);
    let node = BTreeMap::from([(id, Node::new(name, "", store))]);
    let members = Members::new(vec![BTreeSet::from([id])], node);
    let members = members.map_err(|error| io_error(io::Error::other(error.to_string())))?;
    let last_membership = Membership::new(Some(last), members);
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    let files = data.files();
    let dir = data.snapshots();
    let snapshots = SnapshotFiles::open(host, files, dir, snapshot.upto, None)?;
    snapshots.save(Snapshot { meta, snapshot }).await.map_err(io_error)?;
    let options = StorageOptions::default();
    let mut log = LogStorage::open(host, data.files(), &data.log(), options).await?;
    let written = async {
        // Votes for the term of the purged entries, as if this node had led it.
        log.save_vote(&Vote::new(term, id)).await?;
        log.purge(last).await?;
        log.flushed().await
    };
    let written = written.await;
    log.shutdown().await;
    written.map_err(io_error)
}

impl From<RestoreError> for Fault {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Directory(error) => error.into(),
            RestoreError::Log(error) => error.into(),
            RestoreError::Snapshot(error) => error.into(),
            error => Self::new(FaultCode::Unreadable, error.to_string()),
        }
    }
}
