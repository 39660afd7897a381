//! The protobuf messages of a forwarded command.

use bytes::Bytes;
use prost::{Enumeration, Message};

use crate::command::admission::PayloadHashes;
use crate::command::jobs::Cause;
use crate::command::secrets::EncodedKey;

/// A command with its context. The receiver converts it to a
/// [`ForwardedCommand`](crate::command::forward::ForwardedCommand).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Command {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) payload: Bytes,
    #[prost(message, optional, tag = "3")]
    pub(crate) id: Option<Id>,
    /// The wall time at the sender, in milliseconds.
    #[prost(uint64, tag = "4")]
    pub(crate) at_ms: u64,
    /// The sender will never retry a command of its session whose `Id::sequence` is below this, except for those in
    /// `kept`.
    #[prost(uint64, tag = "5")]
    pub(crate) low_water: u64,
    /// The sequences below `low_water` that the sender may still retry.
    #[prost(uint64, repeated, tag = "6")]
    pub(crate) kept: Vec<u64>,
    /// The idempotency key.
    #[prost(string, optional, tag = "7")]
    pub(crate) key: Option<String>,
    #[prost(string, optional, tag = "8")]
    pub(crate) correlation: Option<String>,
    #[prost(message, optional, tag = "9")]
    pub(crate) causation: Option<Id>,
    #[prost(string, optional, tag = "10")]
    pub(crate) principal: Option<String>,
    #[prost(string, optional, tag = "11")]
    pub(crate) tenant: Option<String>,
    #[prost(message, optional, tag = "12")]
    pub(crate) trace: Option<Trace>,
    /// The position that the caller has seen, and that the handler must see too.
    #[prost(message, optional, tag = "13")]
    pub(crate) after: Option<Position>,
    /// The hashes of the original payload. They are sent because `payload` may have been encoded again, to other bytes.
    #[prost(message, optional, tag = "32")]
    pub(crate) hashes: Option<PayloadHashes>,
    #[prost(string, repeated, tag = "16")]
    pub(crate) grants: Vec<String>,
    /// The name by which the idempotency key is scoped, if the context has one beside the principal.
    #[prost(string, optional, tag = "31")]
    pub(crate) key_owner: Option<String>,
    #[prost(enumeration = "Placement", tag = "18")]
    pub(crate) placement: i32,
    /// True if an overloaded node may reject the command early.
    #[prost(bool, tag = "19")]
    pub(crate) is_rejectable: bool,
    /// How long the idempotency key is kept; zero for the default.
    #[prost(uint64, tag = "20")]
    pub(crate) key_retention_ms: u64,
    /// The version of the command's schema.
    #[prost(uint32, tag = "24")]
    pub(crate) version: u32,
    /// Set if a work item has called the command: the event or command that led to that item. The command's jobs
    /// inherit this cause.
    #[prost(message, optional, boxed, tag = "25")]
    pub(crate) cause: Option<Box<Cause>>,
    /// Identifies the executable and the type that have written the payload; zero if unknown.
    #[prost(fixed64, tag = "26")]
    pub(crate) build: u64,
    #[prost(string, optional, tag = "27")]
    pub(crate) trace_state: Option<String>,
    /// The key for `tx.new_id()`.
    #[prost(message, optional, tag = "28")]
    pub(crate) id_key: Option<EncodedKey>,
    /// For a command with `Private` fields: hashes that depend on the journal's secret. The effect records them in
    /// place of `hashes`.
    #[prost(message, optional, tag = "29")]
    pub(crate) keyed_hashes: Option<PayloadHashes>,
    /// Set if the command is a job or a step of another application.
    #[prost(message, optional, boxed, tag = "30")]
    pub(crate) receipt: Option<Box<ReceiptRecord>>,
    /// The command in whose scope the idempotency key is recorded, if that is another one.
    #[prost(string, optional, tag = "40")]
    pub(crate) key_scope: Option<String>,
    /// The time of the occurrence, if a schedule of another application has sent the command.
    #[prost(uint64, tag = "41")]
    pub(crate) occurrence_ms: u64,
}

/// A [`ReceiptRecord`](catga_vocabulary::ReceiptRecord).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReceiptRecord {
    #[prost(string, tag = "1")]
    pub(crate) key: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
}

/// Why the sender chose the receiver of a command.
///
/// A follower accepts only `Any` and `Queue`, and only if it is balanced, that is, configured to run handlers as a
/// follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum Placement {
    /// The sender believes that the receiver leads.
    Leader = 0,
    /// The receiver has announced that it has the handler.
    Any = 1,
    /// After a conflict, the leader has chosen the receiver to run all commands on this command's stream for a while.
    Queue = 2,
}

/// A [`MessageId`](catga_vocabulary::MessageId).
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Id {
    #[prost(uint64, tag = "1")]
    pub(crate) session: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) sequence: u64,
}

/// A [`TraceContext`](catga_vocabulary::TraceContext). Protobuf has no 128-bit integer, so the trace id is split in two.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Trace {
    #[prost(fixed64, tag = "1")]
    pub(crate) trace_high: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) trace_low: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) span: u64,
    #[prost(uint32, tag = "4")]
    pub(crate) flags: u32,
}

/// A [`Position`](catga_vocabulary::Position) in the journal.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Position {
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) partition: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) offset: u64,
}
