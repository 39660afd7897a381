//! What compactions have removed from a record.
//!
//! Layout, numbers 32-bit little-endian: one byte, 1 if the answer is removed; the number of removed events, and the
//! index of each; the number of their tags, and each after its length.

use bytes::{Buf, BufMut, Bytes};
use catga_core::{AttemptId, Offset, Tag, sorted};
use catga_engine::{Metadata, RecordedAnswer};

use super::Record;
use crate::storage::partition::partition_point;

/// What compactions have removed from a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemovedParts {
    /// The answer, with the idempotency key and the hashes by which a retry finds it.
    pub(crate) answer: bool,
    /// The indexes that the events had in their effect, ascending.
    pub(crate) events: Vec<u32>,
    /// The tags of these events, sorted. Conditions still refer to them.
    pub(crate) tags: Vec<Tag>,
}

impl RemovedParts {
    pub(crate) fn is_empty(&self) -> bool {
        !self.answer && self.events.is_empty()
    }

    /// The index that the remaining event number `index` had in its effect.
    pub(crate) fn original_index(&self, index: usize) -> u32 {
        // `events[place] - place` is the number of remaining events before the removed event at `place`.
        let low = partition_point(self.events.len(), |it| self.events[it] as usize - it <= index);
        // The number of events is limited by the size of an entry.
        (index + low) as u32
    }

    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.answer.into());
        bytes.put_u32_le(self.events.len() as u32);
        self.events.iter().for_each(|index| bytes.put_u32_le(*index));
        bytes.put_u32_le(self.tags.len() as u32);
        for tag in &self.tags {
            bytes.put_u32_le(tag.as_str().len() as u32);
            bytes.put_slice(tag.as_str().as_bytes());
        }
    }

    /// None if the bytes are invalid for a record in which `remaining` events remain.
    pub(super) fn decode(bytes: &mut Bytes, remaining: usize) -> Option<Self> {
        let answer = bytes.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
        let count = |bytes: &mut Bytes, size: usize| {
            let count = bytes.try_get_u32_le().ok()? as usize;
            (count <= bytes.len() / size).then_some(count)
        };
        let events: Vec<u32> = (0..count(bytes, 4)?).map(|_| bytes.get_u32_le()).collect();
        let mut tags = Vec::new();
        for _ in 0..count(bytes, 4)? {
            let length = count(bytes, 1)?;
            tags.push(Tag::from_stored(str::from_utf8(&bytes.split_to(length)).ok()?));
        }
        let is_valid = events.is_sorted_by(|one, next| one < next)
            && events.last().is_none_or(|last| (*last as usize) < remaining + events.len());
        Some(Self { answer, events, tags }).filter(|removed| is_valid && !removed.is_empty())
    }
}

impl Record {
    /// The number of events that the effect had when it was recorded.
    pub(crate) fn original_events(&self) -> usize {
        self.links.len() + self.removed.events.len()
    }

    /// Removes the events whose original indexes are true in `events`, and the answer if `answer` is true. The record
    /// is at `offset`.
    ///
    /// The result is the same whether or not an earlier compaction has removed a subset of these parts.
    pub(crate) fn remove(&mut self, offset: Offset, events: &[bool], answer: bool) {
        let before = self.removed.clone();
        let former = std::mem::take(&mut self.effect.events).into_iter();
        for (index, (event, mut link)) in former.zip(std::mem::take(&mut self.links)).enumerate() {
            let original = before.original_index(index);
            if events.get(original as usize) == Some(&true) {
                self.removed.events.push(original);
                self.removed.tags.extend(event.tags);
                continue;
            }
            // The first event of a stream in a record must not link to that record.
            let mut earlier = self.effect.events.iter().rev();
            if link.previous == offset && !earlier.any(|other| other.stream == event.stream) {
                link.previous = Offset::ZERO;
            }
            self.effect.events.push(event);
            self.links.push(link);
        }
        sorted::sort(&mut self.removed.events);
        sorted::sort(&mut self.removed.tags);
        self.removed.tags.dedup();
        let effect = &mut self.effect;
        if answer {
            self.removed.answer = true;
            (effect.answer, effect.key) = (RecordedAnswer::None, None);
            (effect.payload_hash, effect.digest, self.key_expires_ms) = (0, 0, 0);
        }
        let has_lost_all_events = effect.events.is_empty() && !self.removed.events.is_empty();
        if has_lost_all_events && effect.answer == RecordedAnswer::None {
            effect.metadata = Metadata::default();
            effect.attempt = AttemptId { message: effect.id, ..AttemptId::default() };
        }
    }
}
