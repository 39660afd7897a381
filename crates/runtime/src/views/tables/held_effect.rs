//! Defines [`HeldEffect`], the stored entry for an effect that a table *holds back*: the table has moved past the
//! effect without writing its rows.
//!
//! There are two kinds of held effect. A *dead letter* is an effect whose fold or SQL statement has failed. A *parked*
//! effect has not failed, but shares a stream with an earlier held effect, and waits so that the stream's events are
//! written in order. For example, if effect 10 on `order/7` fails, effect 12 on `order/7` is parked, while effect 11 on
//! `order/8` is written as usual. Both kinds stay held until an operator retries or discards the dead letter.
//!
//! [`DeadLetters`] is the list of these entries, of both kinds. The list is *full* once it has `limits.parked` parked
//! effects. After that, most newly parked effects get no entry, and are called *unlisted*. A retry or a discard finds
//! them again by searching the history for later effects on the streams that the entries name.

use std::collections::BTreeSet;

use catga_core::{Offset, RecordedEvent, Tag, payload_hash};
use prost::Message;

use super::dead_letters::DeadLetters;

/// An effect whose rows a table has not written: a dead letter or a parked effect.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HeldEffect {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The streams of the effect's events, counting only the events that the table folds. Later effects on these
    /// streams are parked.
    #[prost(string, repeated, tag = "2")]
    pub(super) streams: Vec<String>,
    /// Why the effect is a dead letter; `None` if it is only parked.
    #[prost(message, optional, tag = "3")]
    pub(super) failure: Option<FailedEvent>,
    /// The hashed tags of the effect's events, again counting only those that the table folds. If a handler reads the
    /// table and passes one of these tags to `Tx::require`, its command fails, because the rows that it has read lack
    /// an event with that tag.
    #[prost(fixed64, repeated, tag = "4")]
    pub(super) tags: Vec<u64>,
    /// False if held effects may have tags that are in no entry's `tags`. That has two causes: the entry was stored
    /// without tags; or unlisted effects follow this one, and may have tags that no entry records.
    #[prost(bool, tag = "5")]
    pub(super) has_tags: bool,
    /// True if there may be unlisted effects after this one.
    #[prost(bool, tag = "6")]
    pub(super) precedes_unlisted: bool,
    /// True if a retry or a discard has released more effects than fit into one transaction, and the next transaction
    /// must continue at this effect. `streams` and `tags` then also include those of the unlisted effects after it.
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

impl HeldEffect {
    /// Creates the entry for the effect at the offset `at`. `events` are the effect's events that the table folds.
    pub(super) fn new(at: Offset, events: &[RecordedEvent], failure: Option<FailedEvent>) -> Self {
        let distinct: BTreeSet<_> = events.iter().map(|event| event.meta.stream.as_str()).collect();
        let streams = distinct.iter().map(|&stream| stream.to_owned()).collect();

        let mut tags = Vec::new();
        for event in events {
            tags.extend(event.tags.iter().map(tag_hash));
        }
        Self { offset: at.0, streams, failure, tags, has_tags: true, ..Self::default() }
    }

    /// Marks this effect as the *resume point*: a retry or a discard has filled the current transaction, and the next
    /// transaction continues here.
    ///
    /// The current transaction removes the entries of the effects that it has written. But unlisted effects after this
    /// one may still be waiting, and only those entries recorded their streams and tags. So this entry inherits both.
    ///
    /// `streams` are the streams of all held effects up to this one. `listed` supplies the tags. It is the whole list
    /// as it was before this step of the retry or discard.
    pub(super) fn into_resume_point(self, streams: BTreeSet<String>, listed: &[Self]) -> Self {
        let mut tags = Vec::new();
        for effect in listed {
            tags.extend_from_slice(&effect.tags);
        }
        Self {
            streams: streams.into_iter().collect(),
            tags: BTreeSet::from_iter(tags).into_iter().collect(),
            has_tags: listed.iter().all(|effect| effect.has_tags),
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
    /// An entry is needed in two cases, each time to store a flag:
    /// - This is the first effect beyond the limit. Its entry sets `precedes_unlisted`.
    /// - This is the first effect beyond the limit with a tag that no entry in `held` has. Its entry sets `has_tags` to
    ///   false, which means "any tag may be held", so later effects with further new tags need no entry.
    pub(super) fn entry_beyond_limit(self, held: &[&DeadLetters]) -> Option<Self> {
        let is_held_tag = |&tag: &u64| held.iter().any(|list| list.has_tag_hash(tag));
        let are_tags_covered = held.iter().any(|list| list.has_unknown_tags)
            || (self.has_tags && self.tags.iter().all(is_held_tag));

        if are_tags_covered && held.iter().any(|list| list.has_unlisted) {
            return None;
        }
        Some(Self { has_tags: are_tags_covered, precedes_unlisted: true, ..self })
    }
}

/// The form in which a [`HeldEffect`] stores `tag`.
pub(super) fn tag_hash(tag: &Tag) -> u64 {
    payload_hash(tag.as_str().as_bytes())
}
