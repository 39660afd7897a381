//! The port through which the runtime manages a checkpoint that is stored in the same database as the log.
//!
//! The runtime writes each checkpoint, as a backup. The backend implements the steps that depend on its log: it says
//! when the log needs a checkpoint, verifies a new checkpoint, and deletes the log records that it covers.

use std::fmt;

use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use crate::{Backup, Backups};

/// A database that stores a log, and a checkpoint of that log. Only the leader calls these methods, one at a time.
pub trait CheckpointDatabase: fmt::Debug + Send + Sync + 'static {
    /// The destination to which the runtime writes a new checkpoint.
    fn backups(&self) -> Backups;

    /// Removes what the [accepted](Self::accept) checkpoint has made obsolete: old log records and older checkpoints.
    /// Returns the current state of the checkpoints.
    fn maintain(&self) -> BoxFuture<'static, Result<DatabaseCheckpoint, Fault>>;

    /// Verifies the new checkpoint `backup` by reading it back. If that succeeds, the checkpoint is *accepted*, and
    /// [`maintain`](Self::maintain) may remove the records that it covers.
    fn accept(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>>;

    /// Removes the new checkpoint `backup`, which was not accepted.
    fn discard(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>>;
}

/// The state of the checkpoints in a [`CheckpointDatabase`].
#[derive(Clone, Debug)]
pub struct DatabaseCheckpoint {
    /// The newest checkpoint, if there is one.
    pub newest: Option<Backup>,
    /// True if this process has [accepted](CheckpointDatabase::accept) the newest checkpoint.
    pub is_accepted: bool,
    /// True if the log needs a new checkpoint.
    pub is_due: bool,
}
