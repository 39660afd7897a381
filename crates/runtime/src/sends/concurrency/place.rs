//! The record by which each owner knows that an open saga counts against a limit.

use catga_core::{Fault, StreamName};
use catga_journal::Journal;
use prost::Message;

use super::lanes::Entry;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::sends::SendRecord;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Place {
    #[prost(fixed64, tag = "1")]
    lane: u64,
    /// The nonce of the send.
    #[prost(fixed64, tag = "2")]
    nonce: u64,
    /// The key of the saga's record.
    #[prost(string, tag = "3")]
    saga: String,
}

impl Place {
    /// Adds the record to the `writes` that begin `saga`, if its send has a limit.
    pub(crate) fn take(send: &SendRecord, saga: &StreamName, writes: &mut Writes) {
        if let Some(limit) = send.limit {
            let place = Self { lane: limit.lane, nonce: send.nonce, saga: saga.to_string() };
            writes.put(key(&send.command.name, send.nonce), encode(&place));
        }
    }

    /// The entries that stand for the places of `command`.
    pub(super) async fn all(journal: &dyn Journal, command: &str) -> Result<Vec<Entry>, Fault> {
        let prefix = prefix(command);
        let mut entries = Vec::new();
        let mut scan = RecordScan::new(journal, &prefix, "");
        while let Some(ScannedRecord { record, .. }) = scan.next::<Self>().await? {
            entries.push(Entry { lane: record.lane, nonce: record.nonce, ..Entry::default() });
        }
        Ok(entries)
    }

    /// Waits until the saga of a send has ended, and removes its place. Returns at once if the send has begun none.
    pub(super) async fn vacated(
        scheduler: &Scheduler,
        command: &str,
        nonce: u64,
    ) -> Result<(), Fault> {
        let journal = scheduler.journal();
        let key = key(command, nonce);
        if !scheduler.node.runs_here() && journal.record(&key).await?.is_none() {
            // A follower may not have applied the effect of its worker yet.
            Box::pin(scheduler.node.current_journal()).await?;
        }
        let Some((_, place)) = read::<Self>(journal, &key).await? else { return Ok(()) };
        let watch = journal.watch_records(&place.saga);
        let saga = StreamName::from_stored(place.saga);
        while journal.record(&saga).await?.is_some() {
            watch.changed().await;
        }
        let mut writes = Writes::default();
        writes.delete(key);
        scheduler.commit(writes).await.map(drop)
    }
}

fn prefix(command: &str) -> String {
    format!("catga.agenda/place/{command}/")
}

fn key(command: &str, nonce: u64) -> StreamName {
    StreamName::from_stored(format!("{}{nonce:x}", prefix(command)))
}
