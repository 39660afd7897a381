//! Defines [`UnwrittenEffect`], the stored entry for an effect that a table has left *unwritten*: the table has moved past the
//! effect without writing its rows.
//!
//! There are two kinds of unwritten effect. A *dead letter* is an effect whose fold or SQL statement has failed. A *parked*
//! effect has not failed, but shares a stream with an earlier unwritten effect, and waits so that the stream's events are
//! written in order. For example, if effect 10 on `order/7` fails, effect 12 on `order/7` is parked, while effect 11 on
//! `order/8` is written as usual. Both kinds stay unwritten until an operator retries or discards the dead letter.
//!
//! [`DeadLetters`] is the list of these entries, of both kinds. The list is *full* once it has `limits.parked` parked
//! effects. After that, most newly parked effects get no entry, and are called *unlisted*. A retry or a discard finds
//! them again by searching the history for later effects on the streams that the entries name.

use std::collections::BTreeSet;

use catga_vocabulary::{Offset, RecordedEvent};
use prost::Message;

use super::dead_letters::DeadLetters;

/// An effect whose rows a table has not written: a dead letter or a parked effect.
#[derive(Clone, PartialEq, Message)]
pub(super) struct UnwrittenEffect {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The streams of the effect's events, counting only the events that the table folds. Later effects on these
    /// streams are parked.
    #[prost(string, repeated, tag = "2")]
    pub(super) streams: Vec<String>,
    /// Why the effect is a dead letter; `None` if it is only parked.
    #[prost(message, optional, tag = "3")]
    pub(super) failure: Option<FailedEvent>,
    // The numbers 4 and 5 are in stored entries, and must not be used again.
    /// True if there may be unlisted effects after this one.
    #[prost(bool, tag = "6")]
    pub(super) precedes_unlisted: bool,
    /// True if a retry or a discard has released more effects than fit into one transaction, and the next transaction
    /// must continue at this effect. `streams` then also includes those of the unlisted effects after it.
    #[prost(bool, tag = "7")]
    pub(super) resumes_unparking: bool,
}

/// The event at which an effect has failed.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FailedEvent {
    /// The index of the event within its effect.
    #[prost(uint32, tag = "1")]
    pub(super) index: u32,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(string, tag = "3")]
    pub(super) stream: String,
    /// How often the effect has failed. Each failed retry adds one.
    #[prost(uint32, tag = "4")]
    pub(super) attempts: u32,
    /// The error of the last attempt.
    #[prost(string, tag = "5")]
    pub(super) error: String,
    /// The wall time of the last attempt, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "6")]
    pub(super) at_ms: u64,
}

impl UnwrittenEffect {
    /// Creates the entry for the effect at the offset `at`. `events` are the effect's events that the table folds.
    pub(super) fn new(at: Offset, events: &[RecordedEvent], failure: Option<FailedEvent>) -> Self {
        let distinct: BTreeSet<_> = events.iter().map(|event| event.meta.stream.as_str()).collect();
        let streams = distinct.iter().map(|&stream| stream.to_owned()).collect();
        Self { offset: at.0, streams, failure, ..Self::default() }
    }

    /// Marks this effect as the *resume point*: a retry or a discard has filled the current transaction, and the next
    /// transaction continues here.
    ///
    /// The current transaction removes the entries of the effects that it has written. But unlisted effects after this
    /// one may still be waiting, and only those entries recorded their streams. So this entry inherits `streams`, which
    /// are those of all unwritten effects up to this one.
    pub(super) fn into_resume_point(self, streams: BTreeSet<String>) -> Self {
        Self {
            streams: streams.into_iter().collect(),
            precedes_unlisted: true,
            resumes_unparking: true,
            ..self
        }
    }

    /// True if this effect can be held without an entry: it is parked rather than failed, and earlier entries already
    /// name all of its streams. A search of the history for those streams will then find it again.
    ///
    /// `held` is the current list of entries, in up to two parts: the stored entries, and those that the current
    /// transaction adds.
    pub(super) fn can_be_unlisted(&self, held: &[&DeadLetters]) -> bool {
        self.failure.is_none()
            && self.streams.iter().all(|stream| held.iter().any(|list| list.has_stream(stream)))
    }

    /// Decides whether this effect gets an entry although the list is full. Returns that entry, or `None` if the effect
    /// stays unlisted. The effect must be one that [can be unlisted](Self::can_be_unlisted).
    ///
    /// Only the first effect beyond the limit needs an entry, which sets `precedes_unlisted`.
    pub(super) fn entry_beyond_limit(self, held: &[&DeadLetters]) -> Option<Self> {
        if held.iter().any(|list| list.has_unlisted) {
            return None;
        }
        Some(Self { precedes_unlisted: true, ..self })
    }
}
