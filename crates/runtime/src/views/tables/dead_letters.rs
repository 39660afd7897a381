use std::collections::BTreeSet;

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Offset, Position, RecordedEvent, StreamName, Tag, Timestamp, payload_hash};
use prost::Message;

use crate::{DeadLetter, Finding, FindingCode};

/// The effects that the rows of a table lack: those that have failed, and those that are parked behind them because
/// they share a stream. The table's database stores them with the rows, so the nodes that share it agree on them.
///
/// It stores them in two parts, a base and a short tail, so that one more effect does not rewrite all.
///
/// Beyond `limits.parked`, a parked effect is not listed unless it adds a stream. The history has it: each effect on a
/// stream of an earlier held one is held too.
#[derive(Clone, Debug, Default)]
pub(super) struct DeadLetters {
    /// The offset of the effect that last changed them.
    pub(super) changed_at: u64,
    /// The same for the base. No effect has left them since.
    pub(super) base_at: u64,
    base_len: usize,
    /// Oldest first.
    effects: Vec<HeldEffect>,
    streams: BTreeSet<String>,
    tags: BTreeSet<u64>,
    failed: usize,
    pub(super) has_unknown_tags: bool,
    pub(super) has_unlisted: bool,
    /// True between the transactions of one retry or discard. The position is then just before `changed_at`.
    pub(super) is_releasing: bool,
}

/// What a transaction changes in the dead letters.
#[derive(Debug, Default)]
pub(super) struct Change {
    /// Zero if nothing changes.
    pub(super) at: u64,
    /// True if the former effects are removed.
    pub(super) replaces: bool,
    pub(super) added: DeadLetters,
}

/// The base or the tail as it is stored.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Part {
    #[prost(uint64, tag = "1")]
    changed_at: u64,
    #[prost(message, repeated, tag = "2")]
    effects: Vec<HeldEffect>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HeldEffect {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    /// The streams of its events that the table folds.
    #[prost(string, repeated, tag = "2")]
    pub(super) streams: Vec<String>,
    /// None while it is parked.
    #[prost(message, optional, tag = "3")]
    pub(super) failure: Option<FailedEvent>,
    /// The hashes of the tags of those events.
    #[prost(fixed64, repeated, tag = "4")]
    tags: Vec<u64>,
    /// False if an earlier release has stored it, or if unlisted effects may have any tags.
    #[prost(bool, tag = "5")]
    has_tags: bool,
    /// True if parked effects after it may not be listed.
    #[prost(bool, tag = "6")]
    pub(super) precedes_unlisted: bool,
    /// True if a release goes on here. It then has the streams and tags of the unlisted effects after it too.
    #[prost(bool, tag = "7")]
    pub(super) resumes_release: bool,
}

/// The event at which an effect has failed.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FailedEvent {
    #[prost(uint32, tag = "1")]
    pub(super) index: u32,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(string, tag = "3")]
    pub(super) stream: String,
    #[prost(uint32, tag = "4")]
    pub(super) attempts: u32,
    #[prost(string, tag = "5")]
    pub(super) error: String,
    #[prost(uint64, tag = "6")]
    pub(super) at_ms: u64,
}

impl HeldEffect {
    pub(super) fn new(at: Offset, events: &[RecordedEvent], failure: Option<FailedEvent>) -> Self {
        let streams: VecSet<_> = events.iter().map(|event| event.meta.stream.as_str()).collect();
        let streams = streams.iter().map(|it| (*it).to_owned()).collect();
        let mut tags = Vec::new();
        events.iter().for_each(|event| tags.extend(event.tags.iter().map(hash_of)));
        Self { offset: at.0, streams, failure, tags, has_tags: true, ..Self::default() }
    }

    /// This effect as the first that a release of the `listed` ones leaves for its next transaction.
    pub(super) fn resuming(self, streams: BTreeSet<String>, listed: &[Self]) -> Self {
        let mut tags = Vec::new();
        listed.iter().for_each(|it| tags.extend_from_slice(&it.tags));
        Self {
            streams: streams.into_iter().collect(),
            tags: VecSet::from_iter(tags).to_vec(),
            has_tags: listed.iter().all(|it| it.has_tags),
            precedes_unlisted: true,
            resumes_release: true,
            ..self
        }
    }

    /// True if it only waits behind the effects of `held`, and holds back no further stream.
    pub(super) fn follows(&self, held: &[&DeadLetters]) -> bool {
        self.failure.is_none()
            && self.streams.iter().all(|stream| held.iter().any(|it| it.has_stream(stream)))
    }

    /// What must be listed of an effect that [follows](Self::follows) `held`, once the list is full.
    pub(super) fn beyond_limit(self, held: &[&DeadLetters]) -> Option<Self> {
        let has_tags = held.iter().any(|it| it.has_unknown_tags)
            || self.has_tags
                && self.tags.iter().all(|tag| held.iter().any(|it| it.tags.contains(tag)));
        let is_implied = has_tags && held.iter().any(|it| it.has_unlisted);
        (!is_implied).then_some(Self { has_tags, precedes_unlisted: true, ..self })
    }
}

impl Part {
    pub(super) fn has_unlisted(&self) -> bool {
        self.effects.iter().any(|effect| effect.precedes_unlisted)
    }
}

fn hash_of(tag: &Tag) -> u64 {
    payload_hash(tag.as_str().as_bytes())
}

impl DeadLetters {
    /// Joins the stored parts. A newer base has the effects of the tail.
    pub(super) fn join(base: Part, tail: Part) -> Self {
        let base_at = base.changed_at;
        let base_len = base.effects.len();
        let changed_at = base_at.max(tail.changed_at);
        let mut joined = Self { changed_at, base_at, base_len, ..Self::default() };
        let tail = tail.effects.into_iter().filter(|_| changed_at > base_at);
        base.effects.into_iter().chain(tail).for_each(|effect| joined.push(effect));
        joined
    }

    /// The part that stores `change`, and whether it is the base.
    pub(super) fn part_with(&self, change: &Change) -> (Part, bool) {
        let is_base = self.rewrites_base(change);
        let kept = &self.effects[if is_base { 0 } else { self.base_len }..];
        let kept = if change.replaces { &[] } else { kept };
        let effects = [kept, &change.added.effects[..]].concat();
        (Part { changed_at: change.at, effects }, is_base)
    }

    /// Applies `change`, once it is stored.
    pub(super) fn apply(&mut self, change: Change) {
        let is_base = self.rewrites_base(&change);
        if change.replaces {
            *self = Self::default();
        }
        change.added.effects.into_iter().for_each(|effect| self.push(effect));
        self.changed_at = change.at;
        if is_base {
            (self.base_at, self.base_len) = (change.at, self.effects.len());
        }
    }

    /// A tail of about the square root of the base makes the fewest writes.
    fn rewrites_base(&self, change: &Change) -> bool {
        let tail_len = self.effects.len() - self.base_len + change.added.effects.len();
        change.replaces || change.added.has_unlisted || tail_len > self.base_len.isqrt()
    }

    pub(super) fn push(&mut self, effect: HeldEffect) {
        self.streams.extend(effect.streams.iter().cloned());
        self.tags.extend(&effect.tags);
        self.failed += usize::from(effect.failure.is_some());
        self.has_unknown_tags |= !effect.has_tags;
        self.has_unlisted |= effect.precedes_unlisted;
        self.is_releasing |= effect.resumes_release;
        self.effects.push(effect);
    }

    pub(super) fn effects(&self) -> &[HeldEffect] {
        &self.effects
    }

    pub(super) fn has_stream(&self, stream: &str) -> bool {
        self.streams.contains(stream)
    }

    pub(super) fn has_tag(&self, tag: &Tag) -> bool {
        self.tags.contains(&hash_of(tag))
    }

    /// The offset before the first effect that the rows lack; none if they lack none.
    pub(super) fn complete_upto(&self) -> Option<Offset> {
        self.effects.first().map(|effect| Offset(effect.offset.saturating_sub(1)))
    }

    /// The numbers of failed and of parked effects.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.failed, self.effects.len() - self.failed)
    }

    pub(super) fn list(&self, incarnation: u64) -> Vec<DeadLetter> {
        let failed = self.effects.iter().filter(|it| it.failure.is_some());
        let mut parked: VecMap<_, _> =
            failed.flat_map(|it| &it.streams).map(|it| (it, Vec::new())).collect();
        for effect in self.effects.iter().filter(|it| it.failure.is_none()) {
            for stream in &effect.streams {
                if let Some(behind) = parked.get_mut(&stream) {
                    behind.push(effect.offset);
                }
            }
        }
        let letter = |effect: &HeldEffect| {
            let failure = effect.failure.as_ref()?;
            let mut behind = Vec::new();
            effect.streams.iter().for_each(|it| behind.extend_from_slice(&parked[&it]));
            Some(DeadLetter {
                event: failure.name.clone(),
                position: Position { incarnation, partition: 0, offset: Offset(effect.offset) },
                index: failure.index,
                stream: StreamName::from_stored(failure.stream.as_str()),
                attempts: failure.attempts,
                error: failure.error.clone(),
                at: Timestamp::from_millis(failure.at_ms),
                parked: VecSet::from_iter(behind).len(),
                is_retried: false,
                request: None,
            })
        };
        self.effects.iter().filter_map(letter).collect()
    }

    pub(super) fn finding(&self, table: &str) -> Option<Finding> {
        let first = self.effects.iter().find_map(|effect| effect.failure.as_ref())?;
        let (failed, parked) = self.counts();
        let more = if self.has_unlisted { " or more" } else { "" };
        let message = format!(
            "table `{table}` lacks the rows of its dead letters ({failed}) and of the effects behind them \
             ({parked}{more}); retry or discard them with `letters table:{table}`. The first error: {}",
            first.error
        );
        let since = Some(Timestamp::from_millis(first.at_ms));
        Some(FindingCode::TableDeadLetters.finding(message).with("table", table).dated(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_parts_have_all_effects_and_are_rarely_long() {
        let mut letters = DeadLetters::default();
        let mut parts = <[Part; 2]>::default();
        let mut written = 0;
        for at in 1..=400 {
            let mut change = Change { at, replaces: at == 7, ..Change::default() };
            change.added.push(HeldEffect::new(Offset(at), &[], None));
            let (part, is_base) = letters.part_with(&change);
            written += part.effects.len();
            parts[usize::from(!is_base)] = part;
            letters.apply(change);
            let [base, tail] = parts.clone();
            assert_eq!(DeadLetters::join(base, tail).effects, letters.effects);
        }
        assert_eq!(letters.counts(), (0, 394));
        assert!(written < 400 * 25, "{written}");
    }
}
