//! A send as the journal has it. The failures of a large send are a record of their own, so that a failed attempt does
//! not write the payload again.
//!
//! Such a send keeps its first pointer beside that of its retry. So an older build, which knows neither the record nor
//! that pointer, still runs it.

use catga_core::{Fault, Offset, StreamName};
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use prost::Message;

use super::job::QUEUE;
use super::{SendRecord, key};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::failures::Failures;
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::Time;

pub(crate) const FAILURES_PREFIX: &str = "catga.agenda/send-failures/";

/// The largest payload that is written again with each failure.
const REWRITTEN_BYTES_MAX: usize = 512;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SendFailures {
    /// The offset of the send's record. A handler replaces a send without removing its failures.
    #[prost(uint64, tag = "1")]
    send: u64,
    #[prost(message, required, tag = "2")]
    failures: Failures,
}

pub(crate) struct StoredSend {
    name: String,
    pub(crate) offset: Offset,
    /// The record with its current failures.
    pub(crate) record: SendRecord,
    /// The offset of the separate failures of this name, which may be those of a replaced send.
    failures_at: Option<Offset>,
    /// The time of the retry, if the failures are separate.
    retry: Option<Time>,
}

pub(super) fn failures_key(name: &str) -> StreamName {
    StreamName::from_stored([FAILURES_PREFIX, name].concat())
}

impl SendRecord {
    pub(super) fn is_large(&self) -> bool {
        self.command.payload.len() > REWRITTEN_BYTES_MAX
    }
}

impl StoredSend {
    pub(crate) async fn read(journal: &dyn Journal, name: &str) -> Result<Option<Self>, Fault> {
        let Some((offset, record)) = read(journal, &key(name)).await? else { return Ok(None) };
        Self::complete(journal, name, offset, record).await.map(Some)
    }

    /// Adds the separate failures to a record.
    pub(crate) async fn complete(
        journal: &dyn Journal,
        name: &str,
        offset: Offset,
        mut record: SendRecord,
    ) -> Result<Self, Fault> {
        let mut failures_at = None;
        let mut retry = None;
        if record.is_large()
            && let Some((at, separate)) = read::<SendFailures>(journal, &failures_key(name)).await?
        {
            failures_at = Some(at);
            if separate.send == offset.0 {
                retry = Some(separate.failures.next_attempt);
                record.failures = separate.failures;
            }
        }
        Ok(Self { name: name.to_owned(), offset, record, failures_at, retry })
    }

    /// The time of the next attempt; none for a dead letter.
    pub(super) fn due(&self) -> Option<Time> {
        self.retry.or(self.record.due)
    }

    /// True if one of the due `pointers` starts the next attempt.
    pub(super) async fn is_due(
        &self,
        journal: &dyn Journal,
        pointers: &[StreamName],
    ) -> Result<bool, Fault> {
        let has_first = self.record.pointer(&self.name).is_some_and(|it| pointers.contains(&it));
        Ok(match self.retry_pointer() {
            // An older build removes the pointer of a retry as stale, and may lose the lead before it runs the send.
            Some(retry) => {
                pointers.contains(&retry) || (has_first && journal.record(&retry).await?.is_none())
            }
            None => has_first,
        })
    }

    pub(super) fn has_pointer(&self, pointer: &StreamName) -> bool {
        [self.retry_pointer(), self.record.pointer(&self.name)]
            .iter()
            .flatten()
            .any(|it| it == pointer)
    }

    pub(super) fn has_separate_failures(&self) -> bool {
        self.retry.is_some()
    }

    /// The writes that remove the send, on condition that its record is unchanged.
    pub(super) fn removal(&mut self) -> Writes {
        let mut writes = self.record.removal(&self.name, self.offset);
        let failures = self.failures_at.map(|_| failures_key(&self.name));
        failures.into_iter().chain(self.retry_pointer()).for_each(|key| writes.delete(key));
        writes
    }

    /// The writes that replace the record. The send is then due at `due`, or a dead letter.
    pub(super) fn rewrite(mut self, commands: &Commands, due: Option<Time>) -> Writes {
        let mut writes = self.removal();
        self.record.dead_ms = if due.is_none() { commands.node.host.wall_ms() } else { 0 };
        self.record.write(commands, &self.name, due, &mut writes);
        writes
    }

    /// The writes that record the failures, and the next attempt at their time.
    pub(super) fn retry_later(self, commands: &Commands) -> Writes {
        let due = self.record.failures.next_attempt;
        if !self.record.is_large() || Failpoint::PayloadWithEachFailure.is_active() {
            return self.rewrite(commands, Some(due));
        }
        let mut writes = Writes::default();
        let failures_key = failures_key(&self.name);
        writes.require(key(&self.name), Some(self.offset));
        writes.require(failures_key.clone(), self.failures_at);
        self.retry_pointer().into_iter().for_each(|former| writes.delete(former));
        let value = PointerValue::of(due, &self.record.command.name, self.record.limit);
        writes.put(self.pointer_at(due), value);
        writes.put(
            failures_key,
            encode(&SendFailures { send: self.offset.0, failures: self.record.failures }),
        );
        writes
    }

    fn retry_pointer(&self) -> Option<StreamName> {
        self.retry.map(|time| self.pointer_at(time))
    }

    fn pointer_at(&self, time: Time) -> StreamName {
        // A lane tells its sends apart by their nonces, and the sends of one transaction share their offset.
        let nonce = if self.record.limit.is_some() { self.record.nonce } else { self.offset.0 };
        QUEUE.pointer(time, nonce, &self.name)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use catga_core::NO_CONTEXT;

    use super::*;
    use crate::Builder;
    use crate::scheduler::time::Now;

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
        let stored = async || StoredSend::read(journal, "big").await.expect("read").expect("sent");
        let mut record = SendRecord::default();
        let later = Now::of(commands).after(Duration::from_hours(1));
        record.command.payload = vec![0; REWRITTEN_BYTES_MAX + 1].into();
        record.failures.next_attempt = later;
        let mut writes = Writes::default();
        record.write(commands, "big", Some(later), &mut writes);
        commit(writes).await;
        commit(stored().await.retry_later(commands)).await;
        let send = stored().await;
        let first = Vec::from_iter(send.record.pointer("big"));
        assert!(!send.is_due(journal, &first).await.expect("read"));
        let mut writes = Writes::default();
        writes.delete(send.retry_pointer().expect("it has failed"));
        commit(writes).await;
        assert!(send.is_due(journal, &first).await.expect("read"));
    }
}
