//! Defines the stored entry for an effect that a table holds back, so that its rows are missing.
//!
//! A held effect has either failed, and is then a dead letter, or it is *parked* behind an earlier held effect on one
//! of its streams. [`DeadLetters`] is the list of these entries. Once that list is full, most parked effects get no
//! entry, and are called *unlisted*.

use std::collections::BTreeSet;

use catga_core::sorted::VecSet;
use catga_core::{Offset, RecordedEvent, Tag, payload_hash};
use prost::Message;

use super::dead_letters::DeadLetters;

/// An effect that the rows of a table lack.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HeldEffect {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The streams of those of its events that the table folds. Later effects on these streams are parked.
    #[prost(string, repeated, tag = "2")]
    pub(super) streams: Vec<String>,
    /// Why the effect is a dead letter; none if it is only parked.
    #[prost(message, optional, tag = "3")]
    pub(super) failure: Option<FailedEvent>,
    /// The hashes of the tags of those of its events that the table folds. A command that has read the table and
    /// requires one of these tags fails.
    #[prost(fixed64, repeated, tag = "4")]
    pub(super) tags: Vec<u64>,
    /// False if `tags` may be incomplete. Either an earlier release has stored this entry without tags, or the unlisted
    /// effects after it may have any tags.
    #[prost(bool, tag = "5")]
    pub(super) has_tags: bool,
    /// True if there may be unlisted effects after this one.
    #[prost(bool, tag = "6")]
    pub(super) precedes_unlisted: bool,
    /// True if a retry or a discard needs a further transaction, which continues at this effect. `streams` and `tags`
    /// then cover the unlisted effects after this one too.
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
    /// Creates the entry for the effect at the offset `at`, of which the table folds these `events`.
    pub(super) fn new(at: Offset, events: &[RecordedEvent], failure: Option<FailedEvent>) -> Self {
        let distinct: VecSet<_> = events.iter().map(|event| event.meta.stream.as_str()).collect();
        let streams = distinct.iter().map(|&stream| stream.to_owned()).collect();

        let mut tags = Vec::new();
        for event in events {
            tags.extend(event.tags.iter().map(tag_hash));
        }
        Self { offset: at.0, streams, failure, tags, has_tags: true, ..Self::default() }
    }

    /// Marks this effect as the one at which the next transaction continues a retry or a discard.
    ///
    /// The entries before it are removed once their effects are stored, but the unlisted effects after it still wait.
    /// So this entry takes over the `streams` that were held up to here, and the tags of all formerly `listed` effects.
    pub(super) fn into_resume_point(self, streams: BTreeSet<String>, listed: &[Self]) -> Self {
        let mut tags = Vec::new();
        for effect in listed {
            tags.extend_from_slice(&effect.tags);
        }
        Self {
            streams: streams.into_iter().collect(),
            tags: VecSet::from_iter(tags).to_vec(),
            has_tags: listed.iter().all(|effect| effect.has_tags),
            precedes_unlisted: true,
            resumes_unparking: true,
            ..self
        }
    }

    /// True if this effect is only parked, and the lists in `held` already have all of its streams. The history is then
    /// enough to find the effect again.
    pub(super) fn can_be_unlisted(&self, held: &[&DeadLetters]) -> bool {
        self.failure.is_none()
            && self.streams.iter().all(|stream| held.iter().any(|list| list.has_stream(stream)))
    }

    /// Returns the entry that a full list still needs for this effect, or none if the effect stays unlisted. The effect
    /// must be one that [can be unlisted](Self::can_be_unlisted).
    ///
    /// An entry is needed in two cases. The first effect beyond the limit records that unlisted effects follow. And the
    /// first effect with a tag that `held` lacks records that the held tags are unknown from here on.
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
