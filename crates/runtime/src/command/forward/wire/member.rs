//! The protobuf messages with which any member reports its release or its wall clock, or answers a named question.
//!
//! These responses are not wrapped in a [`Response`](super::Response). But a stopped node sends a `Response` with a
//! fault instead, and the reader must be able to tell the two apart. So no response in this file may use a tag that
//! `Response` uses.

use bytes::Bytes;
use prost::{Enumeration, Message};

use crate::command::forward::TableReport;
use crate::command::releases::Release;

/// The response to [`Body::Release`](super::Body::Release).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReleaseResponse {
    #[prost(message, optional, tag = "15")]
    pub(crate) release: Option<Release>,
    /// Why the member would give up the leadership at once; `None` if it can lead.
    #[prost(string, optional, tag = "14")]
    pub(crate) reason_to_yield: Option<String>,
    /// The names of the member's subscribers with `each = "cluster"`.
    #[prost(string, repeated, tag = "21")]
    pub(crate) subscribers: Vec<String>,
    #[prost(message, required, tag = "25")]
    pub(crate) tables: TableReport,
}

/// The response to [`Body::WallClock`](super::Body::WallClock).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WallClock {
    /// The sender always sets this field. A reader finds `None` if the peer has sent a `Response` instead.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) ms: Option<u64>,
}

/// A question whose `name` selects the code that answers. The `body` is opaque to this protocol.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Question {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) body: Bytes,
    /// The maximum size of the answer.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes_max: u64,
}

/// The response to a [`Question`]. Exactly one of the two fields is set.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct QuestionResponse {
    #[prost(bytes = "bytes", optional, tag = "30")]
    pub(crate) answer: Option<Bytes>,
    #[prost(enumeration = "Refusal", optional, tag = "31")]
    pub(crate) refusal: Option<i32>,
}

/// Why a member sends no answer to a question. Each variant corresponds to a variant of
/// [`Unanswered`](crate::Unanswered).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum Refusal {
    Unreadable = 0,
    NoResponder = 2,
    Stopping = 3,
    TooLarge = 4,
    Late = 5,
}
