use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{
    AttemptId, Condition, MessageId, NewEvent, StreamName, Timestamp, TraceContext,
};

/// The first engine version whose histories keep more of the metadata than the correlation id.
const KEEPS_METADATA: u32 = 4;

/// The result of one attempt at a command.
///
/// The engine decides by `id`, `key`, `payload_hash` and `conditions` whether it is recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effect {
    /// The id of the command, the same for every attempt.
    pub id: MessageId,
    /// The attempt, which becomes the writer of the streams.
    pub attempt: AttemptId,
    /// The idempotency key of the command.
    pub key: Option<IdempotencyKey>,
    /// How long the key is remembered, in milliseconds of journal time; zero for the
    /// [default](crate::Limits::key_retention_ms). Entries before [`KEYS_IN_STATE`](crate::KEYS_IN_STATE) ignore it.
    pub key_retention_ms: u64,
    /// The hash of the command's payload, to detect another command with the same id.
    pub payload_hash: u64,
    /// The digest of the command's payload, independent of the order within maps and sequences; zero if there is
    /// none. Not used by the engine: a node compares it when a retry has another hash.
    pub digest: u64,
    /// The wall time at the node that was called.
    pub at: Timestamp,
    /// The engine may forget the sequences of the session below this one, except `kept`.
    pub low_water: u64,
    /// The sequences below `low_water` that may still be retried, since their outcome is unknown.
    ///
    /// It must contain all of them between the last applied low-water mark that the sender knows and `low_water`. A
    /// forgotten sequence stays expired.
    pub kept: Vec<u64>,
    /// The answer for the caller and for retries.
    pub answer: RecordedAnswer,
    /// The events, in order.
    pub events: Vec<NewEvent>,
    /// The records, in order; the last write of a key wins.
    pub records: Vec<RecordWrite>,
    /// The conditions that must hold when the effect is applied.
    pub conditions: Vec<Condition>,
    /// A change of the engine itself.
    pub directive: Option<Directive>,
    /// The metadata of the call.
    pub metadata: Metadata,
}

impl Effect {
    /// An empty effect of the command `id`.
    pub fn new(id: MessageId, attempt: AttemptId) -> Self {
        Self { id, attempt, ..Self::default() }
    }

    /// Appends an encoded [`Entry`](crate::Entry) that has only this effect and `elapsed_ms`.
    ///
    /// Sets `ends` to the position in `out` after the answer, followed by that after the payload of each event.
    pub fn encode_alone(&self, elapsed_ms: u64, out: &mut Vec<u8>, ends: &mut Vec<usize>) {
        *out = crate::codec::encode_alone(self, elapsed_ms, std::mem::take(out), ends);
    }

    /// Removes the metadata that a history does not keep if the entry of the effect has the version `engine`.
    ///
    /// The result depends only on the entry, so nodes with different builds store the same metadata.
    pub fn strip_metadata(&mut self, engine: u32) {
        if engine < KEEPS_METADATA {
            let correlation = self.metadata.correlation.take();
            self.metadata = Metadata { correlation, ..Metadata::default() };
        }
    }
}

/// A key that the caller has chosen (`Idempotency-Key`): an alias of the message id.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IdempotencyKey {
    /// The principal and the command's name.
    pub scope: String,
    /// The key itself.
    pub key: String,
}

/// The encoded answer in an effect. Not used by the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RecordedAnswer {
    /// The effect has no answer.
    #[default]
    None,
    /// The reply.
    Reply(Bytes),
    /// A rejection: an error of the domain.
    Rejection(Bytes),
}

impl RecordedAnswer {
    /// The encoded answer; empty if there is none.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::None => &[],
            Self::Reply(bytes) | Self::Rejection(bytes) => bytes,
        }
    }
}

/// A write or deletion of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordWrite {
    /// The record's key.
    pub key: StreamName,
    /// Its new value; none deletes it.
    pub value: Option<Bytes>,
}

/// A change of the engine itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Directive {
    /// Opens a session for a start of a node, and closes the previous session of that node.
    ///
    /// The effect has the id `nonce` in session zero, and its offset becomes the session's id. A retry with the
    /// same node and nonce is a duplicate.
    OpenSession {
        /// The node's name.
        node: String,
        /// A random number that identifies this start.
        nonce: u64,
    },
    /// Activates a newer engine version.
    ///
    /// The entry must have at least that version itself, so that a node without support for it stops instead of
    /// diverging.
    RaiseEngine {
        /// The version.
        to: u32,
    },
    /// Closes the session of a removed node and forgets its starts, to free memory on all nodes.
    ///
    /// Does nothing if there is no session. A new node of the same name opens its own.
    CloseSession {
        /// The node's name.
        node: String,
    },
}

impl Directive {
    /// The engine version that the entry must have at least.
    pub fn engine_version(&self) -> u32 {
        match self {
            Self::OpenSession { .. } => 0,
            Self::RaiseEngine { to } => *to,
            Self::CloseSession { .. } => 2,
        }
    }
}

/// The metadata of a call, for operators and tools. Not used by the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The correlation id.
    pub correlation: Option<Arc<str>>,
    /// The message that caused the command.
    pub causation: Option<MessageId>,
    /// The authenticated caller.
    pub principal: Option<Arc<str>>,
    /// The tenant.
    pub tenant: Option<Arc<str>>,
    /// The W3C trace context of the call.
    pub trace: Option<TraceContext>,
}
