//! The record that the journal has for each send, under the key `catga.send/NAME`, and the writes that store and remove
//! it together with its [pointer](crate::scheduler::pointer).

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

/// A send that waits, is due, or is a dead letter. The record is deleted once the send has run.
///
/// A transaction replaces or removes a named send without a condition on this record, and without deleting its pointer.
/// The stale pointer stays until it is due, and a worker then deletes it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SendRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) command: StoredCommand,
    /// What the send inherits from its sender, such as the principal, the tenant and the correlation.
    #[prost(message, required, tag = "2")]
    pub(crate) context: StoredContext,
    /// A UUID. It is the name of the send unless the program has chosen a name, and the key of the send's saga unless
    /// the program has chosen a `key`.
    #[prost(string, tag = "3")]
    pub(crate) id: String,
    /// The time of the send's pointer; `None` for a dead letter. A large send may have a later retry: see
    /// [`StoredSend::due`](super::stored::StoredSend::due).
    #[prost(message, optional, tag = "4")]
    pub(super) due: Option<Time>,
    /// The nonce in the key of the send's pointer.
    #[prost(fixed64, tag = "5")]
    pub(crate) nonce: u64,
    #[prost(message, required, tag = "6")]
    pub(crate) failures: Failures,
    /// The wall time at which the send became a dead letter; zero if that is unknown.
    #[prost(uint64, tag = "25")]
    pub(crate) dead_ms: u64,
    /// The incarnation of the journal in which the send was made. See [`restore`](crate::scheduler::restore).
    #[prost(fixed64, tag = "7")]
    pub(crate) incarnation: u64,
    /// The offset of the effect that created the send. That effect cannot know its own offset, so the stored value is
    /// `None` until a later effect rewrites the record. Until then, it is the offset of the record itself.
    #[prost(uint64, optional, tag = "8")]
    pub(crate) sent_at: Option<u64>,
    /// What has led to the send. It decides which events the send's saga gets.
    ///
    /// It is `None` if no transaction has made the send, as with a schedule, or if an older build has made it. It is
    /// also `None` for the sends of a `series` that are not due at once.
    #[prost(message, optional, tag = "15")]
    pub(super) cause: Option<Cause>,
    /// The cause of the series to which this send belongs, if any. A *series* is the sends of one command that one
    /// transaction makes for different times, such as reminders after 1, 3 and 7 days.
    ///
    /// A send of a series begins a new round of this [`Cause`], unless it has a `cause` too.
    #[prost(message, optional, boxed, tag = "16")]
    pub(super) series: Option<Box<Cause>>,
    /// The call to another application, if that application runs the command. It is recorded before the first attempt.
    #[prost(message, optional, boxed, tag = "17")]
    pub(super) job: Option<Box<RemoteJob>>,
    /// The wall time of the transaction that made the send; `None` if the send was due at once.
    #[prost(uint64, optional, tag = "18")]
    pub(super) sent_ms: Option<u64>,
    /// The key that the program has chosen for the saga.
    #[prost(string, optional, tag = "19")]
    pub(crate) key: Option<String>,
    /// The limit of [concurrency](super::concurrency) that the program has set.
    #[prost(message, optional, tag = "20")]
    pub(crate) limit: Option<Limit>,
}

impl SendRecord {
    /// A new send, whose id is derived from `origin`. It is also added to the leader's estimate of the number of sends.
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
        let mut recorded = self.cause.as_ref().or(self.series.as_deref());
        if recorded.is_some() && Failpoint::EventsSinceSend.is_active() {
            recorded = None;
        }
        let mut cause = recorded.cloned().unwrap_or_default();
        if recorded.is_some() {
            // A cause without an offset is the sending transaction itself.
            cause.offset = cause.offset.or(self.sent_at);
        }

        // A round begins if the chain has had this command before, or if the send has no cause of its own.
        let is_new_in_chain = cause.add(&self.command.name);
        if !is_new_in_chain || self.cause.is_none() {
            // `begin_again` forgets which send was replaced. That is right only if the command repeats, since each
            // repetition of a named send replaces its own predecessor.
            let replaced = if is_new_in_chain { cause.replaced.take() } else { None };
            cause.begin_again(None);
            cause.replaced = replaced;
        }
        cause
    }

    /// A number that is equal for all sends of one [`series`](Self::series); `None` for a send outside a series.
    pub(crate) fn series_id(&self) -> Option<u64> {
        match (&self.series, self.sent_at) {
            (Some(_), Some(sent_at)) => Some(sent_at ^ payload_hash(self.command.name.as_bytes())),
            _ => None,
        }
    }

    pub(crate) fn is_dead_letter(&self) -> bool {
        self.due.is_none()
    }

    /// True if the send was due at once, and will begin the saga of `command` with `key`.
    pub(crate) fn begins_saga(&self, command: &str, key: &str) -> bool {
        let is_due = self.sent_ms.is_none() && !self.is_dead_letter();
        is_due && self.command.name == command && self.key.as_deref() == Some(key)
    }

    /// The version that operators see, for a record that was last written at `offset`.
    ///
    /// Failed attempts do not change the version. Otherwise a request with a version would have to be faster than the
    /// next retry.
    pub(super) fn version(&self, offset: Offset) -> u64 {
        match self.sent_at {
            Some(sent_at) if !self.is_dead_letter() => sent_at,
            _ => offset.0,
        }
    }

    /// The key of the pointer of the send `name`; `None` for a dead letter.
    pub(super) fn pointer(&self, name: &str) -> Option<StreamName> {
        Some(QUEUE.pointer(self.due?, self.nonce, name))
    }

    /// Adds the record and a new pointer for `due` to `writes`. Without `due`, the send is a dead letter without a
    /// pointer.
    pub(crate) fn write(
        mut self,
        commands: &Commands,
        name: &str,
        due: Option<Time>,
        writes: &mut Writes,
    ) {
        self.due = due;
        self.nonce = commands.node.host.random();

        // An older build would ignore a key, a limit or a call, and run the send wrongly. A higher format makes such a
        // build reject the record.
        let value = if self.key.is_some() || self.limit.is_some() {
            encode_as(FORMAT_OF_KEYS, &self)
        } else if self.job.is_some() {
            encode_as(FORMAT_OF_CALLS, &self)
        } else {
            encode(&self)
        };
        writes.put(key(name), value);

        if let Some(due) = due {
            let pointer = QUEUE.pointer(due, self.nonce, name);
            writes.put(pointer, PointerValue::of(due, &self.command.name, self.limit));
            // A downtime can bring this timer forward, and is measured from the last reading of the clocks.
            if due.set_after.is_some() {
                record_clocks(Now::of(commands), writes);
            }
        }
    }

    /// The writes that remove the send and its pointer, on condition that its record is still at `offset`.
    ///
    /// This also fills in `sent_at`, which the handler of the send and a rewritten record need.
    pub(super) fn removal(&mut self, name: &str, offset: Offset) -> Writes {
        self.sent_at.get_or_insert(offset.0);
        let mut writes = Writes::default();
        if !Failpoint::ReplacedSendRuns.is_active() {
            writes.require(key(name), Some(offset));
        }
        if let Some(pointer) = self.pointer(name) {
            writes.delete(pointer);
        }
        writes.delete(key(name));
        writes
    }
}
