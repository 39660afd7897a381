//! The protobuf layout of the messages between nodes.
//!
//! A reader skips the fields that it does not know. So a field that must not be skipped needs a new [`VERSION`].
//!
//! This file has the envelopes, [`Request`] and [`Response`]. The submodules have what goes inside:
//!
//! 1. [`command`]: a forwarded command.
//! 2. [`answer`]: the responses to a forwarded command.
//! 3. [`balanced`]: the messages of balanced nodes, which run handlers even as followers.
//! 4. [`member`]: the messages about a member's release, its wall clock, and named questions.
//! 5. [`conversions`] converts small values, such as ids, to their messages and back.

mod answer;
mod balanced;
mod command;
mod conversions;
mod member;

use std::time::Duration;

use bytes::Bytes;
use prost::{Message, Oneof};

pub(super) use self::answer::{AnswerVersion, Completed, Failed, Field, NotLeader, Running};
pub(super) use self::balanced::{Announced, Order, Ordered, VerdictKind};
pub(crate) use self::balanced::{LeaderHead, OnConflict};
pub(super) use self::command::{Command, Id, Position, Trace};
pub(crate) use self::command::{Placement, ReceiptRecord};
pub(super) use self::member::{Question, QuestionResponse, Refusal, ReleaseResponse, WallClock};

/// The version of the protocol. A node refuses requests and responses of any other version.
pub(super) const VERSION: u32 = 3;

/// The envelope of every request.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Request {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    /// The time until the sender's deadline.
    #[prost(uint64, tag = "2")]
    pub(super) remaining_us: u64,
    /// `None` if the kind of the request is unknown.
    #[prost(oneof = "Body", tags = "3, 4, 5, 6, 7, 8, 9, 12, 13")]
    pub(super) body: Option<Body>,
}

/// The kinds of request.
#[derive(Clone, PartialEq, Oneof)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly every request is a command, and it is decoded at once"
)]
pub(super) enum Body {
    /// Asks the receiver to run the handler of a command.
    #[prost(message, tag = "3")]
    Command(Command),
    /// An encoded entry of the log, with one effect that needs no handler.
    #[prost(bytes = "bytes", tag = "4")]
    Effect(Bytes),
    /// Asks any member for its wall clock.
    #[prost(message, tag = "6")]
    WallClock(()),
    /// Independent requests. A batch contains no batch.
    #[prost(message, tag = "5")]
    Batch(Batch),
    /// Asks the leader for its [`LeaderHead`], and whether it has the handler of the command with this name.
    #[prost(string, tag = "7")]
    Head(String),
    /// Asks the leader to commit the effect of a balanced follower.
    #[prost(message, tag = "8")]
    Order(Order),
    /// Asks any member for its announcement, the list of what it can run.
    #[prost(message, tag = "9")]
    Announce(Announced),
    /// Asks any member about its release, such as its event schemas.
    #[prost(message, tag = "12")]
    Release(()),
    /// Asks any member a named question.
    #[prost(message, tag = "13")]
    Question(Question),
}

/// The envelope of every response, except for those in [`member`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct Response {
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    #[prost(oneof = "ResponseBody", tags = "2, 3, 4, 5, 6, 8, 9, 10")]
    pub(super) body: Option<ResponseBody>,
}

/// The kinds of response. [`ForwardResponse`](super::ForwardResponse) says what they mean.
#[derive(Clone, PartialEq, Oneof)]
pub(super) enum ResponseBody {
    #[prost(message, tag = "2")]
    Completed(Completed),
    #[prost(message, tag = "3")]
    Failed(Failed),
    #[prost(message, tag = "4")]
    NotLeader(NotLeader),
    #[prost(message, tag = "5")]
    Batch(Batch),
    #[prost(message, tag = "6")]
    Running(Running),
    #[prost(message, tag = "8")]
    Head(LeaderHead),
    #[prost(message, tag = "9")]
    Ordered(Ordered),
    #[prost(message, tag = "10")]
    Announced(Announced),
}

/// Encoded requests; or their encoded responses, in the same order.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Batch {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) parts: Vec<Bytes>,
}

/// Encodes a request. `remaining` is the time until its deadline.
pub(super) fn encode(body: Body, remaining: Duration) -> Bytes {
    let remaining_us = u64::try_from(remaining.as_micros()).unwrap_or(u64::MAX);
    Request { version: VERSION, remaining_us, body: Some(body) }.encode_to_vec().into()
}
