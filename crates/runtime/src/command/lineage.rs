//! Lists the restores that have led to this journal, to find the incarnation in which each event was recorded.
//!
//! Each restore from a backup gives the journal a new *incarnation*. Suppose that a backup ends at offset 100. In the
//! restored journal, the events up to offset 100 keep their former incarnation, and later events get the new one.
//!
//! When an event is delivered to a subscriber, the delivery's idempotency keys and ids derive from the event's
//! incarnation. So the events up to offset 100 keep their keys and ids after the restore. And a new event at offset 101
//! never gets the keys and ids of the lost event that had that offset.
//!
//! This file also tells whether an operator has resumed the work items since the last restore.

use std::path::Path;

use catga_journal::{Journal, RestorePoint};
use catga_vocabulary::{Fault, FaultCode, NO_CONTEXT, Offset, Position, StreamName};
use prost::Message;

use crate::command::Commands;
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;
use crate::command::hold;
use crate::command::stored::{read, unreadable};

/// The key of the record that stores the [`Lineage`]. Only a restored journal has this record.
const KEY: &str = catga_journal::Ancestry::RECORD;

/// The key of the record that an operator's `resume` writes. It ends a [`hold`], and
/// stores the incarnation in which that last happened.
pub(crate) const RESUMED: &str = "catga.agenda/resumed";

/// The restores that have led to this journal, oldest first.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lineage {
    #[prost(message, repeated, tag = "1")]
    restores: Vec<RestorePoint>,
}

impl Lineage {
    /// Reads the lineage of `journal`. It is empty if the journal was never restored.
    pub(crate) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let key = StreamName::from_stored(KEY);
        let value = journal.record(&key).await?.map(|record| record.value).unwrap_or_default();
        Self::decode(value).map_err(|error| unreadable(&key, error))
    }

    /// For each restore, the position at which its backup ended.
    pub(crate) fn restores(&self) -> Vec<Position> {
        let end_of_backup = |restore: &RestorePoint| Position {
            incarnation: restore.from,
            partition: 0,
            offset: Offset(restore.upto),
        };
        self.restores.iter().map(end_of_backup).collect()
    }

    /// The incarnation in which the effect at `position` was first recorded.
    ///
    /// The search goes back through each restore whose backup contained the effect. A restore from before the journal
    /// had this list is missing from it, so the search stops there. That is intended: the events have already been
    /// delivered with keys from the incarnation after that restore, and those keys must not change.
    pub(crate) fn incarnation_of(&self, position: Position) -> u64 {
        let mut incarnation = position.incarnation;
        for restore in self.restores.iter().rev() {
            if restore.to == incarnation && position.offset.0 <= restore.upto {
                incarnation = restore.from;
            }
        }
        incarnation
    }

    /// If the data directory `dir` was created by a restore, adds that restore to the lineage, and holds the journal.
    ///
    /// A restore leaves a file with its [`RestorePoint`] in `dir`. This function records the point in the journal, and
    /// then removes the file.
    pub(crate) async fn record_restore(
        &mut self,
        commands: &Commands,
        dir: &Path,
    ) -> Result<(), Fault> {
        let files = commands.node.host.files();
        let point = RestorePoint::read(&*files, dir).map_err(|error| {
            Fault::new(FaultCode::Unreadable, format!("{error}; restore the backup again"))
        })?;
        let Some(point) = point else { return Ok(()) };

        // Record the point only once: an earlier start may have recorded it, and then stopped before removing the file.
        if point.to == commands.node.journal.incarnation() && !self.restores.contains(&point) {
            self.restores.push(point);
            let mut writes = Writes::default();
            writes.put(StreamName::from_stored(KEY), self.encode_to_vec().into());
            hold::add_to(&mut writes, "the journal was restored from a backup");
            let hashes = PayloadHashes::default();
            let mut call = commands.admission.admit("a restore", &[], hashes, &NO_CONTEXT).await?;
            commands.committer.append_writes(&mut call, writes, &NO_CONTEXT).await?;
            commands.pauses.refresh(&commands.node).await?;
        }

        // A failure must not be ignored: this node gives no peer a snapshot while the file exists.
        let removed = async {
            RestorePoint::remove(&*files, dir)?;
            files.sync_dir(dir).await
        };
        removed.await.map_err(|error| {
            let message = format!("cannot remove the restore point in {}: {error}", dir.display());
            Fault::new(FaultCode::Unreadable, message)
        })
    }
}

/// True if an operator has resumed the restored work items since the last restore, that is, in the current incarnation.
pub(crate) async fn is_resumed(journal: &dyn Journal) -> Result<bool, Fault> {
    let resumed = read::<u64>(journal, &StreamName::from_stored(RESUMED)).await?;
    Ok(resumed.is_some_and(|(_, incarnation)| incarnation == journal.incarnation()))
}
