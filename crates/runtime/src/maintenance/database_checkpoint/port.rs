use std::fmt;

use catga_core::Fault;
use catga_host::BoxFuture;

use crate::{Backup, Backups};

/// The database of a log that keeps a checkpoint there. Only the leader calls it, one call at a time.
pub trait CheckpointDatabase: fmt::Debug + Send + Sync + 'static {
    /// Where a new checkpoint goes.
    fn backups(&self) -> Backups;

    /// Looks at the database, and removes the records and the checkpoints that the accepted one replaces.
    fn maintain(&self) -> BoxFuture<'static, Result<DatabaseCheckpoint, Fault>>;

    /// Reads a new checkpoint back, so that the log may be cut behind it.
    fn accept(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>>;

    /// Removes a new checkpoint that was not accepted.
    fn discard(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>>;
}

/// What a [`CheckpointDatabase`] has.
#[derive(Clone, Debug)]
pub struct DatabaseCheckpoint {
    /// The newest checkpoint, if there is one.
    pub newest: Option<Backup>,
    /// True if this process has accepted that one.
    pub is_accepted: bool,
    /// True if the log needs a new checkpoint.
    pub is_due: bool,
}
