//! The faults that abort a start or stop a node.

use catga_vocabulary::{Fault, FaultCode};

use crate::format::record::RecordError;
use crate::{Store, StoreError};

pub(crate) fn unavailable(why: impl Into<String>) -> Fault {
    Fault::new(FaultCode::LogUnavailable, why)
}

pub(crate) fn unreadable(why: impl Into<String>) -> Fault {
    Fault::new(FaultCode::Unreadable, why)
}

impl From<StoreError> for Fault {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Full(why) => Self::new(FaultCode::StorageFull, why),
            other => unavailable(other.to_string()),
        }
    }
}

pub(crate) fn lost_records(store: &dyn Store, incarnation: u64, from: u64) -> Fault {
    unreadable(format!(
        "{store} has lost records that this node has read (from place {from}). {}",
        ways_after_loss(incarnation)
    ))
}

/// The two histories between which an operator chooses once the store has lost records of the journal `incarnation`.
pub(crate) fn ways_after_loss(incarnation: u64) -> String {
    format!(
        "Keep the data directory, which may be their only copy. To keep their commands, stop all nodes, and run \
         `backup --stopped DATA_DIR --into BACKUP_DIR` for each. On one node, run the `restore` that the last of \
         these prints, with `--to` and `--replace {incarnation:x}`. That loses only what the store has taken since \
         the loss, and what a crashed node had in no checkpoint. If the journal shares a database with your own \
         tables, or to give up those commands, move the directory away instead, and start this node with an empty \
         one. `lost-entries` and `dump` print the commands from the old directory"
    )
}

pub(crate) fn cut_unchecked(store: &dyn Store, applied: u64) -> Fault {
    unreadable(format!(
        "the log in {store} was cut beyond the state of this node (place {applied}), so the node \
         cannot check that the store has lost none of its entries: if another node has the state, \
         move the data directory away and start this node with an empty one; else restore a \
         backup (`backup --stopped`). With `journal.checkpoint_in_database`, a restart is enough"
    ))
}

pub(crate) fn unreadable_record(store: &dyn Store, place: u64, error: RecordError) -> Fault {
    unreadable(format!("cannot read the record at place {place} of {store}: {error}"))
}

pub(crate) fn other_genesis(store: &dyn Store) -> Fault {
    unreadable(format!(
        "the journal in {store} does not begin with its genesis record: another program writes \
         there; choose another name for the application"
    ))
}

pub(crate) fn incarnation_ended(store: &dyn Store, incarnation: u64) -> Fault {
    unavailable(format!(
        "a restore has ended the incarnation {incarnation:016x} of the journal in {store}: start \
         this node with an empty data directory; if the restore was interrupted, repeat it first"
    ))
}
