//! Keeps the list of the effects that a table *holds back*: it has moved past them without writing their rows.
//!
//! An effect whose fold or statement fails becomes a *dead letter*. A later effect that shares a stream with a held
//! effect is *parked*, so that the events of each stream are stored in order. The table's database stores the list
//! together with the rows, so all nodes that share the database agree on it.
//!
//! The list is stored in two parts, a *base* and a short *tail*. A new entry usually rewrites only the tail.
//!
//! Once the list has `limits.parked` parked effects, further ones usually get no entry, and are called *unlisted*. They
//! can be found again in the history, since every later effect on a held effect's stream is held too. That works only
//! if the entries already name all of the effect's streams, so an effect that touches a new stream cannot be unlisted.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::{Offset, Position, StreamName, Timestamp};
use prost::Message;

use super::unwritten_effect::UnwrittenEffect;
use crate::base::dead_letter::id::{EventId, LetterId};
use crate::base::dead_letter::letter::Letter;
use crate::{Finding, FindingCode};

/// The dead letters of a table, and the effects that are parked behind them.
#[derive(Clone, Debug, Default)]
pub(super) struct DeadLetters {
    /// The offset at which the list last changed.
    pub(super) changed_at: u64,
    /// How many of `effects` are in the base. The others are in the tail.
    base_len: usize,
    /// The entries of the list, oldest first. The fields below summarize them.
    effects: Vec<UnwrittenEffect>,
    streams: BTreeSet<String>,
    /// The number of dead letters.
    failed: usize,
    /// True if there may be parked effects that are not in `effects`.
    pub(super) has_unlisted: bool,
    /// A retry or a discard may release more parked effects than fit into one transaction. This is true until the last
    /// of those transactions. Meanwhile, the table's stored position stays just before `changed_at`.
    pub(super) is_unparking: bool,
}

/// How many effects of each kind are in the list. Unlisted effects are not counted.
#[derive(Default)]
pub(super) struct UnwrittenCounts {
    /// The dead letters.
    pub(super) failed: usize,
    /// The effects that wait behind dead letters.
    pub(super) parked: usize,
}

/// What a transaction changes in the list.
#[derive(Debug, Default)]
pub(super) struct Change {
    /// The offset at which the transaction last changed the list; zero if nothing changes.
    pub(super) at: u64,
    /// True if `added` replaces the list, as after a retry or a discard. Otherwise `added` is appended to the list.
    pub(super) replaces: bool,
    pub(super) added: DeadLetters,
}

/// The base or the tail of the list, as the database stores it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredPart {
    /// The offset at which this part was written.
    #[prost(uint64, tag = "1")]
    changed_at: u64,
    #[prost(message, repeated, tag = "2")]
    effects: Vec<UnwrittenEffect>,
}

/// Which of the two stored parts a change rewrites.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum PartKind {
    Base,
    Tail,
}

impl Change {
    /// True if the transaction leaves the list as it is.
    pub(super) fn is_empty(&self) -> bool {
        self.at == 0
    }
}

impl StoredPart {
    /// True if unlisted effects may follow an effect of this part.
    pub(super) fn has_unlisted(&self) -> bool {
        self.effects.iter().any(|effect| effect.precedes_unlisted)
    }
}

impl DeadLetters {
    /// Restores the list from its stored parts.
    pub(super) fn join(base: StoredPart, tail: StoredPart) -> Self {
        let mut joined = Self {
            changed_at: base.changed_at.max(tail.changed_at),
            base_len: base.effects.len(),
            ..Self::default()
        };
        joined.push_all(base.effects);
        // Ignore a tail that is not newer than the base. Rewriting the base leaves the old tail in the database, but
        // the new base already includes whichever of its effects are still held.
        if tail.changed_at > base.changed_at {
            joined.push_all(tail.effects);
        }
        joined
    }

    /// Returns the part that must be written to store `change`.
    pub(super) fn part_with(&self, change: &Change) -> (StoredPart, PartKind) {
        let kind = self.part_to_rewrite(change);
        let kept: &[UnwrittenEffect] = match kind {
            PartKind::Base if change.replaces => &[],
            PartKind::Base => &self.effects,
            PartKind::Tail => &self.effects[self.base_len..],
        };
        let effects = [kept, &change.added.effects[..]].concat();
        (StoredPart { changed_at: change.at, effects }, kind)
    }

    /// Applies `change`, after its transaction has been committed.
    pub(super) fn apply(&mut self, change: Change) {
        let rewritten = self.part_to_rewrite(&change);
        if change.replaces {
            *self = Self::default();
        }
        self.push_all(change.added.effects);

        self.changed_at = change.at;
        if rewritten == PartKind::Base {
            self.base_len = self.effects.len();
        }
    }

    /// Decides which part stores `change`.
    fn part_to_rewrite(&self, change: &Change) -> PartKind {
        let tail_len = self.effects.len() - self.base_len + change.added.effects.len();
        // Merge the tail into the base once it outgrows the square root of the base's length. That threshold minimizes
        // the total number of entries written.
        let is_tail_too_long = tail_len > self.base_len.isqrt();
        if change.replaces || change.added.has_unlisted || is_tail_too_long {
            PartKind::Base
        } else {
            PartKind::Tail
        }
    }

    /// Appends `effect`, which must be newer than all listed effects.
    pub(super) fn push(&mut self, effect: UnwrittenEffect) {
        self.streams.extend(effect.streams.iter().cloned());
        self.failed += usize::from(effect.failure.is_some());
        self.has_unlisted |= effect.precedes_unlisted;
        self.is_unparking |= effect.resumes_unparking;
        self.effects.push(effect);
    }

    fn push_all(&mut self, effects: Vec<UnwrittenEffect>) {
        for effect in effects {
            self.push(effect);
        }
    }

    /// The listed effects, oldest first.
    pub(super) fn effects(&self) -> &[UnwrittenEffect] {
        &self.effects
    }

    /// True if a held effect is on `stream`, so that later effects on the stream must be parked.
    pub(super) fn has_stream(&self, stream: &str) -> bool {
        self.streams.contains(stream)
    }

    /// The offset just before the first held effect, up to which the rows are complete. `None` if no effect is held.
    pub(super) fn complete_upto(&self) -> Option<Offset> {
        self.effects.first().map(|effect| Offset(effect.offset.saturating_sub(1)))
    }

    pub(super) fn counts(&self) -> UnwrittenCounts {
        UnwrittenCounts { failed: self.failed, parked: self.effects.len() - self.failed }
    }

    /// Describes each dead letter of `table` for operators. `incarnation` is that of the journal.
    pub(super) fn list(&self, table: &str, incarnation: u64) -> Vec<Letter> {
        let parked_by_stream = self.parked_by_stream();
        let describe = |effect: &UnwrittenEffect| {
            let failure = effect.failure.as_ref()?;
            let mut parked_offsets = Vec::new();
            for stream in &effect.streams {
                parked_offsets.extend_from_slice(&parked_by_stream[&stream]);
            }
            let position = Position { incarnation, partition: 0, offset: Offset(effect.offset) };
            let event = EventId { source: table, position, index: failure.index };
            Some(Letter {
                message: failure.name.clone(),
                stream: Some(StreamName::from_stored(failure.stream.as_str())),
                attempts: failure.attempts,
                error: failure.error.clone(),
                at: Some(Timestamp::from_millis(failure.at_ms)),
                // A parked effect may share several streams with the dead letter, and must count once.
                waiting: BTreeSet::from_iter(parked_offsets).len(),
                version: failure.attempts.into(),
                ..Letter::new(LetterId::Table(event))
            })
        };
        self.effects.iter().filter_map(describe).collect()
    }

    /// Maps each stream that has a dead letter to the offsets of the listed effects that are parked on that stream.
    fn parked_by_stream(&self) -> BTreeMap<&String, Vec<u64>> {
        let failed = self.effects.iter().filter(|effect| effect.failure.is_some());
        let failed_streams = failed.flat_map(|effect| &effect.streams);
        let mut parked: BTreeMap<_, _> =
            failed_streams.map(|stream| (stream, Vec::new())).collect();

        for effect in self.effects.iter().filter(|effect| effect.failure.is_none()) {
            for stream in &effect.streams {
                if let Some(offsets) = parked.get_mut(&stream) {
                    offsets.push(effect.offset);
                }
            }
        }
        parked
    }

    /// The finding `table-dead-letters`, if the table with this name has a dead letter.
    pub(super) fn finding(&self, table: &str) -> Option<Finding> {
        let first = self.effects.iter().find_map(|effect| effect.failure.as_ref())?;
        let UnwrittenCounts { failed, parked } = self.counts();
        let more = if self.has_unlisted { " or more" } else { "" };
        let message = format!(
            "table `{table}` lacks the rows of its dead letters ({failed}) and of the effects behind them \
             ({parked}{more}); see `letters list --source {table}`, and retry or discard them. The first error: {}",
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
        let mut base = StoredPart::default();
        let mut tail = StoredPart::default();
        let mut written = 0;
        for at in 1..=400 {
            let mut change = Change { at, replaces: at == 7, ..Change::default() };
            change.added.push(UnwrittenEffect::new(Offset(at), &[], None));
            let (part, kind) = letters.part_with(&change);
            written += part.effects.len();
            match kind {
                PartKind::Base => base = part,
                PartKind::Tail => tail = part,
            }
            letters.apply(change);
            assert_eq!(DeadLetters::join(base.clone(), tail.clone()).effects, letters.effects);
        }
        assert_eq!(letters.counts().failed, 0);
        assert_eq!(letters.counts().parked, 394);
        assert!(written < 400 * 25, "{written}");
    }
}
