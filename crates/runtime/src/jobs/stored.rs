//! Reads and changes a job together with its failures, wherever those are stored.
//!
//! A small job has its failures in its own record, which each failed attempt rewrites. A large job has them in a
//! separate record, so that a failed attempt does not write the payload again. [`StoredJob`] hides the difference.
//!
//! A *pointer* is a record whose key tells the scheduler when a job is due. A large job that has failed has two. Its
//! *first pointer* is the original one, to which its unchanged record still refers. The second is for the time of its
//! retry.

use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, Offset, StreamName};
use prost::Message;

use super::kept_status::{JobEnd, KeptStatus};
use super::scheduled::QUEUE;
use super::{JobRecord, key};
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::failures::Failures;
use crate::scheduler::time::{Now, Time};

/// The prefix of the [`JobFailures`]. The name of the job follows it.
pub(crate) const FAILURES_PREFIX: &str = "catga.agenda/send-failures/";

/// A job with a larger payload than this is *large*. Up to this size, each failure writes the payload again.
const REWRITTEN_BYTES_MAX: usize = 512;

/// The separate record with the failures of a large job.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct JobFailures {
    /// The offset of the job's record. A transaction replaces a job without removing its failures, so this offset
    /// tells whether the failures belong to the current job of that name.
    #[prost(uint64, tag = "1")]
    job: u64,
    #[prost(message, required, tag = "2")]
    failures: Failures,
}

/// A job as it was read from the journal.
pub(crate) struct StoredJob {
    name: String,
    /// The offset at which the job's record was last written.
    pub(crate) offset: Offset,
    /// The record with its current failures.
    pub(crate) record: JobRecord,
    /// The offset of the [`JobFailures`] under this name, if any were found. They may belong to a replaced job.
    failures_at: Option<Offset>,
    /// The time of the retry, if this job has separate failures.
    retry: Option<Time>,
}

pub(super) fn failures_key(name: &str) -> StreamName {
    StreamName::from_stored([FAILURES_PREFIX, name].concat())
}

impl JobRecord {
    /// True if the job's retries store their failures separately. Those of a schedule stay in its record, from which a
    /// change of the schedule takes them over.
    pub(super) fn is_large(&self) -> bool {
        let follow_up_bytes = self.or_else.as_ref().map_or(0, |follow_up| follow_up.payload.len());
        self.schedule.is_none()
            && self.command.payload.len() + follow_up_bytes > REWRITTEN_BYTES_MAX
    }
}

impl StoredJob {
    /// Reads the job `name`. Returns `None` if there is no such job.
    pub(crate) async fn read(journal: &dyn Journal, name: &str) -> Result<Option<Self>, Fault> {
        let Some((offset, record)) = read(journal, &key(name)).await? else { return Ok(None) };
        Self::complete(journal, name, offset, record).await.map(Some)
    }

    /// Completes a `record` that was read at `offset` with its separate failures, if it has any.
    pub(crate) async fn complete(
        journal: &dyn Journal,
        name: &str,
        offset: Offset,
        mut record: JobRecord,
    ) -> Result<Self, Fault> {
        let mut failures_at = None;
        let mut retry = None;
        if record.is_large()
            && let Some((at, separate)) = read::<JobFailures>(journal, &failures_key(name)).await?
        {
            failures_at = Some(at);
            if separate.job == offset.0 {
                retry = Some(separate.failures.next_attempt);
                record.failures = separate.failures;
            }
        }
        Ok(Self { name: name.to_owned(), offset, record, failures_at, retry })
    }

    /// The time of the next attempt; `None` for a dead letter.
    pub(super) fn due(&self) -> Option<Time> {
        self.retry.or(self.record.due)
    }

    /// True if one of the due `pointers` starts the next attempt. The others are stale, or superseded by a retry.
    pub(super) async fn is_due(
        &self,
        journal: &dyn Journal,
        pointers: &[StreamName],
    ) -> Result<bool, Fault> {
        let has_first =
            self.record.pointer(&self.name).is_some_and(|first| pointers.contains(&first));
        let Some(retry) = self.retry_pointer() else { return Ok(has_first) };
        if pointers.contains(&retry) {
            return Ok(true);
        }

        // A journal may have separate failures whose pointer was deleted as stale. Without the first pointer, that job
        // would never run.
        Ok(has_first && journal.record(&retry).await?.is_none())
    }

    /// The key of the pointer of the next attempt; `None` for a dead letter.
    pub(super) fn next_pointer(&self) -> Option<StreamName> {
        self.retry_pointer().or_else(|| self.record.pointer(&self.name))
    }

    /// True if `pointer` is the first pointer of this job, or that of its retry.
    pub(super) fn has_pointer(&self, pointer: &StreamName) -> bool {
        let own_pointers = [self.retry_pointer(), self.record.pointer(&self.name)];
        own_pointers.iter().flatten().any(|own| own == pointer)
    }

    pub(super) fn has_separate_failures(&self) -> bool {
        self.retry.is_some()
    }

    /// The writes that remove the job with its failures and pointers, on condition that its record is unchanged.
    pub(super) fn removal(&mut self) -> Writes {
        let mut writes = self.record.removal(&self.name, self.offset);
        if self.failures_at.is_some() {
            writes.delete(failures_key(&self.name));
        }
        if let Some(retry) = self.retry_pointer() {
            writes.delete(retry);
        }
        writes
    }

    /// As [`removal`](Self::removal), for a job that will not run. A kept status then says so.
    pub(crate) fn discarding(&mut self, node: &NodeContext) -> Writes {
        let mut writes = self.removal();
        let end = if self.record.is_dead_letter() { JobEnd::Dead } else { JobEnd::Cancelled };
        if let Some(status) = KeptStatus::of(&self.record, end) {
            status.close(&self.name, node, &mut writes);
        }
        writes
    }

    /// The writes that let the job run for `tenant`.
    pub(crate) fn assigning(mut self, commands: &Commands, tenant: &str) -> Writes {
        let due = self.due();
        let mut writes = self.removal();
        self.record.context.tenant = Some(tenant.to_owned());
        KeptStatus::open(&self.name, &self.record, &mut writes);
        self.record.write(commands, &self.name, due, &mut writes);
        writes
    }

    /// The writes that store the whole record again. The job is then due at `due`, or a dead letter if that is `None`.
    pub(super) fn rewrite(mut self, commands: &Commands, due: Option<Time>) -> Writes {
        let mut writes = self.removal();
        self.record.dead_ms = if due.is_none() { commands.node.host.wall_ms() } else { 0 };
        self.record.write(commands, &self.name, due, &mut writes);
        writes
    }

    /// The writes that store `record.failures`, and make the job due at the time of their next attempt.
    pub(super) fn retry_later(self, commands: &Commands) -> Writes {
        let due = self.record.failures.next_attempt;
        if !self.record.is_large() || Failpoint::PayloadWithEachFailure.is_active() {
            return self.rewrite(commands, Some(due));
        }

        // The record of a large job stays as it is, and so does its first pointer.
        let mut writes = Writes::default();
        let failures_key = failures_key(&self.name);
        writes.require(key(&self.name), Some(self.offset));
        writes.require(failures_key.clone(), self.failures_at);
        if let Some(former_retry) = self.retry_pointer() {
            writes.delete(former_retry);
        }
        writes.put(self.retry_pointer_at(due), self.record.pointer_value(due));
        if due.set_after.is_some() {
            record_clocks(Now::of(commands), &mut writes);
        }
        let separate = JobFailures { job: self.offset.0, failures: self.record.failures };
        writes.put(failures_key, encode(&separate));
        writes
    }

    /// The key of the pointer of the retry, if this job has separate failures.
    fn retry_pointer(&self) -> Option<StreamName> {
        self.retry.map(|time| self.retry_pointer_at(time))
    }

    fn retry_pointer_at(&self, time: Time) -> StreamName {
        // The nonce, which makes the pointer's key unique, is normally the record's offset. A job with a concurrency
        // limit uses its own random nonce instead: the limiter tells jobs apart by their nonces, and all jobs of one
        // transaction have the same offset.
        let nonce = if self.record.limit.is_some() { self.record.nonce } else { self.offset.0 };
        QUEUE.pointer(time, nonce, &self.name)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use catga_vocabulary::NO_CONTEXT;

    use super::*;
    use crate::Builder;

    #[tokio::test]
    async fn the_first_pointer_starts_a_large_send_that_has_lost_the_pointer_of_its_retry() {
        let node = Builder::default().start().await.expect("it starts");
        let commands = &*node.0.commands;
        let journal = &*node.0.context.journal;
        let commit = async |writes| {
            commands
                .committer
                .commit_writes(writes, &NO_CONTEXT)
                .await
                .expect("recorded")
                .expect("no conflict")
        };
        let stored = async || StoredJob::read(journal, "big").await.expect("read").expect("sent");
        let mut record = JobRecord::default();
        let later = Now::of(commands).after(Duration::from_hours(1));
        record.command.payload = vec![0; REWRITTEN_BYTES_MAX + 1].into();
        record.failures.next_attempt = later;
        let mut writes = Writes::default();
        record.write(commands, "big", Some(later), &mut writes);
        commit(writes).await;
        commit(stored().await.retry_later(commands)).await;
        let job = stored().await;
        let first = Vec::from_iter(job.record.pointer("big"));
        assert!(!job.is_due(journal, &first).await.expect("read"));
        let mut writes = Writes::default();
        writes.delete(job.retry_pointer().expect("it has failed"));
        commit(writes).await;
        assert!(job.is_due(journal, &first).await.expect("read"));
    }
}
