//! Lets a saga find the descendants that are paused for an event, so that it does not time them out.
//!
//! A pause records no event and wakes no parent. So such a child leaves a [`PauseNote`] among the
//! [records of its family](super::cursors), and each ancestor finds all notes with one read, however many children it
//! has. A note stays until the root removes those records, so only the saga's own record says whether it is still
//! paused.

use std::collections::BTreeMap;

use catga_journal::Journal;
use catga_vocabulary::{Fault, StreamName};
use prost::Message;

use crate::command::stored::{derived_key, encode, read};
use crate::sagas::records::instance::Instance;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::listing::RecordScan;

/// The record which says that a child has paused for an event. Both fields are names of sagas.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PauseNote {
    #[prost(string, tag = "1")]
    pub(crate) saga: String,
    #[prost(string, tag = "2")]
    pub(crate) parent: String,
}

/// If `saga` is a child, adds its note to the next effect.
pub(crate) fn note_pause(saga: &mut Instance) {
    if !saga.is_root()
        && let Some(parent) = saga.history.began.parent.clone()
    {
        let name = saga.id.name().to_owned();
        let key = prefix_of_pauses(saga) + &derived_key(&name);
        saga.pending.put(StreamName::from_stored(key), encode(&PauseNote { saga: name, parent }));
    }
}

/// Maps each child that is paused for an event, or has such a descendant, to the paused saga.
pub(crate) async fn find_paused(
    saga: &Instance,
    journal: &dyn Journal,
) -> Result<BTreeMap<String, String>, Fault> {
    let prefix = prefix_of_pauses(saga);
    let mut scan = RecordScan::new(journal, &prefix, "");
    let mut paused = BTreeMap::new();
    while let Some(found) = scan.next::<PauseNote>().await? {
        let note = found.record;
        if is_still_paused(journal, &note).await?
            && let Some(child) = child_above(saga, journal, &note).await?
        {
            paused.insert(child, note.saga);
        }
    }
    Ok(paused)
}

/// The child of `saga` that has written `note`, or is an ancestor of its writer.
async fn child_above(
    saga: &Instance,
    journal: &dyn Journal,
    note: &PauseNote,
) -> Result<Option<String>, Fault> {
    let mut child = note.saga.clone();
    let mut parent = note.parent.clone();
    while parent != saga.id.name() {
        // The root has no parent, and may be costly to load.
        if parent == saga.family() {
            return Ok(None);
        }
        let loaded = Instance::load(journal, &SagaId::named(&parent)).await?;
        let grandparent = loaded.and_then(|loaded| loaded.history.began.parent);
        let Some(grandparent) = grandparent else { return Ok(None) };
        child = std::mem::replace(&mut parent, grandparent);
    }
    Ok(Some(child))
}

/// `catga.agenda/cursor/FAMILY/paused/`.
fn prefix_of_pauses(saga: &Instance) -> String {
    saga.prefix_of_family() + "paused/"
}

/// Also true while a new owner retries the saga, since that usually ends in the same pause.
async fn is_still_paused(journal: &dyn Journal, note: &PauseNote) -> Result<bool, Fault> {
    let id = SagaId::named(&note.saga);
    let Some((_, record)) = read::<SagaRecord>(journal, id.stream()).await? else {
        return Ok(false);
    };
    Ok(match record.block {
        Some(block) => block.is_by_event,
        None => record.retried_block_ms != 0,
    })
}
