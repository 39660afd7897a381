//! The protobuf messages of balanced execution, in which a follower runs the handler and the leader only *orders* the
//! effect: it gives the effect a place in the log.

use bytes::Bytes;
use prost::{Enumeration, Message};

use crate::command::balance::Announcement;

/// The leader's state at the time of a request. A follower catches up to it before it runs a handler.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct LeaderHead {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// The offset that the leader has applied.
    #[prost(uint64, tag = "2")]
    pub(crate) applied: u64,
    /// The leader's journal time.
    #[prost(uint64, tag = "3")]
    pub(crate) time_ms: u64,
    /// The leader's estimate of the number of waiting jobs, which a follower checks against `limits.sends`.
    #[prost(uint64, tag = "4")]
    pub(crate) sends: u64,
    /// True if the leader has the handler of the command that the request named.
    #[prost(bool, tag = "5")]
    pub(crate) has_handler: bool,
}

/// Asks the leader to commit an effect that the sender has made.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Order {
    /// An encoded entry of the log, with exactly one effect.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) entry: Bytes,
    /// The only term in which the leader may commit the effect.
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(enumeration = "OnConflict", tag = "3")]
    pub(crate) on_conflict: i32,
}

/// Where a command runs again if its effect conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum OnConflict {
    /// On the node that has made the effect.
    Stay = 0,
    /// At the leader, in the queue of the command's stream. Chosen if the leader has the handler.
    ToLeader = 1,
    /// On the follower that the leader has chosen to run all commands on this stream for a while.
    ToPeer = 2,
}

/// The leader's verdict on the effect of an [`Order`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Ordered {
    #[prost(enumeration = "VerdictKind", tag = "1")]
    pub(crate) kind: i32,
    /// For `Counted`, the offset of the effect. For `Duplicate`, the offset of the original. For `Conflict`, the offset
    /// of the conflicting effect.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// After a conflict: the index of the condition that has failed.
    #[prost(uint32, tag = "3")]
    pub(crate) condition: u32,
    /// The offset that the leader had applied at the time of the verdict.
    #[prost(uint64, tag = "4")]
    pub(crate) applied: u64,
    /// After a conflict: the node to which the follower must forward the command. `None` if the follower should rerun
    /// the command itself.
    #[prost(string, optional, tag = "5")]
    pub(crate) queue_at: Option<String>,
}

/// The variants of [`Verdict`](catga_engine::Verdict), with one for each reason why an effect is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum VerdictKind {
    /// Never sent. An unknown kind is read as this one.
    Unknown = 0,
    Counted = 1,
    Duplicate = 2,
    Conflict = 3,
    Expired = 4,
    PayloadMismatch = 5,
    EngineVersion = 6,
}

/// Carries a node's announcement, the list of what it can run. Two nodes exchange theirs in one call, so this message
/// is both the request and the response.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Announced {
    /// `None` from a node that is not balanced, or is not running.
    #[prost(message, optional, boxed, tag = "1")]
    pub(crate) announcement: Option<Box<Announcement>>,
    /// Set only in the response of the leader.
    #[prost(message, optional, tag = "2")]
    pub(crate) head: Option<LeaderHead>,
}
