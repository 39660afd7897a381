//! The protobuf messages with which a node responds to a forwarded command or effect.

use bytes::Bytes;
use prost::Message;

use super::Id;

/// The answer of a handler.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Completed {
    /// True if `payload` is a rejection, false if it is a reply.
    #[prost(bool, tag = "1")]
    pub(crate) refused: bool,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) payload: Bytes,
    /// The id of the recorded command. After a retry by idempotency key, this is the id of the first call.
    #[prost(message, optional, tag = "3")]
    pub(crate) id: Option<Id>,
    /// The offset at which the journal has recorded the answer; `None` for an answer that is not recorded.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) offset: Option<u64>,
    /// The microseconds of each stage of the command; empty from a node without telemetry.
    #[prost(uint32, repeated, tag = "5")]
    pub(crate) stages: Vec<u32>,
    /// True if the responding node has already exported the stages as spans of a trace.
    #[prost(bool, tag = "6")]
    pub(crate) stages_exported: bool,
    /// `None` if the command has no past schemas.
    #[prost(message, optional, tag = "7")]
    pub(crate) version: Option<AnswerVersion>,
    /// Identifies the executable and the type that have written the payload; zero if unknown.
    #[prost(fixed64, tag = "8")]
    pub(crate) build: u64,
    /// The code of a rejection; `None` for a reply, and for a rejection that was recorded without its code.
    #[prost(string, optional, tag = "9")]
    pub(crate) code: Option<String>,
}

/// The schema versions under which an answer was written; see [`catga_journal::AnswerVersion`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AnswerVersion {
    #[prost(uint32, tag = "1")]
    pub(crate) handler: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) reply_since: u32,
    #[prost(uint32, tag = "3")]
    pub(crate) caller: u32,
}

/// A [`Fault`](catga_vocabulary::Fault).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failed {
    /// The name of the fault's code.
    #[prost(string, tag = "1")]
    pub(crate) code: String,
    /// True if the command may have been executed, false if it was not.
    #[prost(bool, tag = "2")]
    pub(crate) unknown: bool,
    #[prost(string, tag = "3")]
    pub(crate) message: String,
    #[prost(message, repeated, tag = "4")]
    pub(crate) fields: Vec<Field>,
    /// True if the sender may retry at the next leader.
    #[prost(bool, tag = "5")]
    pub(crate) retry: bool,
    /// How long the caller should wait before it calls again.
    #[prost(uint64, optional, tag = "6")]
    pub(crate) retry_after_ms: Option<u64>,
    /// How many calls this fault has ended. That is more than one if a handler has passed on the fault of a nested
    /// call.
    #[prost(uint32, tag = "7")]
    pub(crate) ended_calls: u32,
}

/// One invalid field of a command, and what is wrong with it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Field {
    #[prost(string, tag = "1")]
    pub(crate) field: String,
    #[prost(string, tag = "2")]
    pub(crate) what: String,
}

/// The responding node does not lead in `term`. It names the leader if it knows one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct NotLeader {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(string, optional, tag = "2")]
    pub(crate) leader: Option<String>,
}

/// The command had not finished yet when the node responded to the batch that contained it.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Running {}
