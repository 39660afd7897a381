//! Records that an open saga counts against the concurrency limit of the job that began it.
//!
//! The record of a job is deleted when its saga begins, but the limit applies until that saga ends, which may be days
//! and several leaders later. So the saga occupies a *place* in the job's lane (the jobs with the same command and
//! key). The place is a record in the journal. A node that takes over the command's jobs restores its counts from
//! these records.

use catga_journal::Journal;
use catga_vocabulary::{Fault, StreamName};
use prost::Message;

use super::lanes::Entry;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::jobs::JobRecord;
use crate::scheduler::Scheduler;
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The place of an open saga in a lane. Its key is `catga.agenda/place/COMMAND/NONCE`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LanePlace {
    /// The hash of the key that the program has passed to `.concurrency(key, n)`.
    #[prost(fixed64, tag = "1")]
    lane: u64,
    /// The job's random nonce, which tells the places of one command apart.
    #[prost(fixed64, tag = "2")]
    nonce: u64,
    /// The key of the saga's record.
    #[prost(string, tag = "3")]
    saga: String,
}

impl LanePlace {
    /// Adds a place to the `writes` that begin `saga`, if `job` has a limit.
    pub(crate) fn occupy(job: &JobRecord, saga: &StreamName, writes: &mut Writes) {
        if let Some(limit) = job.limit {
            let place = Self { lane: limit.lane, nonce: job.nonce, saga: saga.to_string() };
            writes.put(key(&job.command.name, job.nonce), encode(&place));
        }
    }

    /// Reads the places of `command`, and returns an [`Entry`] for each. These entries only count against the limits:
    /// their jobs have run already, so only `lane` and `nonce` are set.
    pub(super) async fn read_all(
        journal: &dyn Journal,
        command: &str,
    ) -> Result<Vec<Entry>, Fault> {
        let prefix = prefix(command);
        let mut entries = Vec::new();
        let mut scan = RecordScan::new(journal, &prefix, "");
        while let Some(ScannedRecord { record, .. }) = scan.next::<Self>().await? {
            entries.push(Entry { lane: record.lane, nonce: record.nonce, ..Entry::default() });
        }
        Ok(entries)
    }

    /// Waits until the saga of the job with `nonce` has ended, and removes its place.
    ///
    /// Returns at once if there is no such place, because the job has begun no saga.
    pub(super) async fn vacate_after_saga(
        scheduler: &Scheduler,
        command: &str,
        nonce: u64,
    ) -> Result<(), Fault> {
        let journal = scheduler.journal();
        let key = key(command, nonce);
        if !scheduler.node.runs_here() && journal.record(&key).await?.is_none() {
            // This follower may not have applied the effect that wrote the place yet. Catch up, and look again.
            Box::pin(scheduler.node.current_journal()).await?;
        }
        let Some((_, place)) = read::<Self>(journal, &key).await? else { return Ok(()) };

        // The record of a saga is deleted when the saga ends.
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
