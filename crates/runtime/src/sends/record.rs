use catga_core::{Offset, StreamName, payload_hash};
use catga_journal::failpoints::Failpoint;
use prost::Message;

use super::job::QUEUE;
use crate::calls::RemoteJob;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::sends::Cause;
pub(crate) use crate::command::sends::names::{PREFIX, key};
use crate::command::stored::{
    FORMAT_OF_CALLS, FORMAT_OF_KEYS, StoredCommand, StoredContext, derived_key, encode, encode_as,
};
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::failures::Failures;
use crate::scheduler::limiter::Limit;
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::{Now, Time};

/// A send that has not run. A handler replaces or removes it without a condition, so the former pointer stays until it
/// is due.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SendRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) command: StoredCommand,
    #[prost(message, required, tag = "2")]
    pub(crate) context: StoredContext,
    /// A UUID: the name of an unnamed send, and the key of the saga that a send without a `key` begins.
    #[prost(string, tag = "3")]
    pub(crate) id: String,
    /// None for a dead letter.
    #[prost(message, optional, tag = "4")]
    pub(super) due: Option<Time>,
    /// The nonce of its pointer.
    #[prost(fixed64, tag = "5")]
    pub(crate) nonce: u64,
    #[prost(message, required, tag = "6")]
    pub(crate) failures: Failures,
    /// The wall time at which it became a dead letter; zero if that is unknown.
    #[prost(uint64, tag = "25")]
    pub(crate) dead_ms: u64,
    #[prost(fixed64, tag = "7")]
    pub(crate) incarnation: u64,
    /// The offset of the effect that created the send; none until a later effect rewrites the record.
    #[prost(uint64, optional, tag = "8")]
    pub(crate) sent_at: Option<u64>,
    /// None unless a transaction has made the send, in a build that records causes. Also none for a round of a series.
    #[prost(message, optional, tag = "15")]
    pub(super) cause: Option<Cause>,
    /// The cause of the series to which this send belongs. It is a round unless it has a `cause` too.
    #[prost(message, optional, boxed, tag = "16")]
    pub(super) series: Option<Box<Cause>>,
    /// Set before the first attempt, if another application runs the command.
    #[prost(message, optional, boxed, tag = "17")]
    pub(super) job: Option<Box<RemoteJob>>,
    /// The wall time of its transaction, if it is not due at once.
    #[prost(uint64, optional, tag = "18")]
    pub(super) sent_ms: Option<u64>,
    /// The key that the program has chosen for the saga.
    #[prost(string, optional, tag = "19")]
    pub(crate) key: Option<String>,
    #[prost(message, optional, tag = "20")]
    pub(crate) limit: Option<Limit>,
}

impl SendRecord {
    pub(crate) fn new(
        commands: &Commands,
        origin: &str,
        command: StoredCommand,
        context: StoredContext,
    ) -> Self {
        let id = derived_key(origin);
        commands.sends.add(1);
        Self {
            command,
            context,
            id,
            incarnation: commands.node.journal.incarnation(),
            ..Self::default()
        }
    }

    /// The cause of the saga that the send begins, or of the sends that its handler makes.
    pub(crate) fn cause_of_handler(&self) -> Cause {
        let recorded = self.cause.as_ref().or(self.series.as_deref());
        let recorded = recorded.filter(|_| !Failpoint::EventsSinceSend.is_active());
        let mut cause = recorded.cloned().unwrap_or_default();
        cause.offset = recorded.and(cause.offset.or(self.sent_at));
        let is_new = cause.add(&self.command.name);
        if !is_new || self.cause.is_none() {
            // Each send of a series replaces its own predecessor.
            let replaced = cause.replaced.take().filter(|_| is_new);
            cause.begin_again(None);
            cause.replaced = replaced;
        }
        cause
    }

    /// Equal for the sends of a command that one transaction has made for several times.
    pub(crate) fn series_id(&self) -> Option<u64> {
        self.series
            .as_ref()
            .and(self.sent_at)
            .map(|at| at ^ payload_hash(self.command.name.as_bytes()))
    }

    pub(crate) fn is_dead_letter(&self) -> bool {
        self.due.is_none()
    }

    /// True if the send was due at once, and will begin the saga of `command` with `key`.
    pub(crate) fn begins_saga(&self, command: &str, key: &str) -> bool {
        let is_due = self.sent_ms.is_none() && !self.is_dead_letter();
        is_due && self.command.name == command && self.key.as_deref() == Some(key)
    }

    /// The version of the record at `offset`. Failed attempts keep it, so that an operator need not outrun them.
    pub(super) fn version(&self, offset: Offset) -> u64 {
        self.sent_at.filter(|_| !self.is_dead_letter()).unwrap_or(offset.0)
    }

    pub(super) fn pointer(&self, name: &str) -> Option<StreamName> {
        Some(QUEUE.pointer(self.due?, self.nonce, name))
    }

    /// Writes the record with a new pointer, or as a dead letter if `due` is none.
    pub(crate) fn write(
        mut self,
        commands: &Commands,
        name: &str,
        due: Option<Time>,
        writes: &mut Writes,
    ) {
        (self.due, self.nonce) = (due, commands.node.host.random());
        let value = if self.key.is_some() || self.limit.is_some() {
            encode_as(FORMAT_OF_KEYS, &self)
        } else if self.job.is_some() {
            encode_as(FORMAT_OF_CALLS, &self)
        } else {
            encode(&self)
        };
        writes.put(key(name), value);
        if let Some((pointer, due)) = self.pointer(name).zip(due) {
            writes.put(pointer, PointerValue::of(due, &self.command.name, self.limit));
            if due.set_after.is_some() {
                record_clocks(Now::of(commands), writes);
            }
        }
    }

    /// The writes that remove the send, on condition that its record is still at `offset`.
    pub(super) fn removal(&mut self, name: &str, offset: Offset) -> Writes {
        self.sent_at.get_or_insert(offset.0);
        let mut writes = Writes::default();
        if !Failpoint::ReplacedSendRuns.is_active() {
            writes.require(key(name), Some(offset));
        }
        self.pointer(name).into_iter().chain([key(name)]).for_each(|key| writes.delete(key));
        writes
    }
}
