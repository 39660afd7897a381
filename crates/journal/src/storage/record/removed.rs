//! What compactions have removed from a record.
//!
//! Layout, numbers 32-bit little-endian: one byte of flags; the number of removed events, and the index of each; the
//! number of their tags, and each after its length. With [`HAS_WRITES`]: the number of original writes, and a bit for
//! each that is set if it is removed, lowest bit first.

use bytes::{Buf, BufMut, Bytes};
use catga_engine::{Metadata, RecordedAnswer};
use catga_vocabulary::{AttemptId, Offset, Tag};

use super::Record;
use crate::storage::compaction::{Fate, Removal};
use crate::storage::partition::partition_point;

/// The flags: the answer is removed or emptied; a write is removed.
const HAS_ANSWER: u8 = 1;
const HAS_WRITES: u8 = 2;

/// What compactions have removed from a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemovedParts {
    /// The answer, with the idempotency key and the hashes by which a retry finds it. If the effect still has an answer
    /// or a key, they are [emptied](Fate::Emptied).
    pub(crate) answer: bool,
    /// The indexes that the events had in their effect, ascending.
    pub(crate) events: Vec<u32>,
    /// The tags of these events, sorted. Conditions still refer to them.
    pub(crate) tags: Vec<Tag>,
    /// For each original write, true if it is removed. Empty if none is.
    pub(crate) writes: Vec<bool>,
}

impl RemovedParts {
    pub(crate) fn is_empty(&self) -> bool {
        !self.answer && self.events.is_empty() && self.writes.is_empty()
    }

    /// The indexes that the remaining writes had in their effect. It goes on after the last one.
    pub(crate) fn kept_writes(&self) -> impl Iterator<Item = usize> {
        (0..).filter(|index: &usize| self.writes.get(*index) != Some(&true))
    }

    /// True if it fits a record in which `remaining` writes remain.
    pub(super) fn leaves_writes(&self, remaining: usize) -> bool {
        self.writes.is_empty()
            || self.writes.iter().filter(|is_removed| !**is_removed).count() == remaining
    }

    /// The index that the remaining event number `index` had in its effect.
    pub(crate) fn original_index(&self, index: usize) -> u32 {
        // `events[place] - place` is the number of remaining events before the removed event at `place`.
        let low = partition_point(self.events.len(), |place| {
            self.events[place] as usize - place <= index
        });
        // The number of events is limited by the size of an entry.
        (index + low) as u32
    }

    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        let has_writes = !self.writes.is_empty();
        bytes.put_u8(u8::from(self.answer) * HAS_ANSWER + u8::from(has_writes) * HAS_WRITES);
        bytes.put_u32_le(self.events.len() as u32);
        self.events.iter().for_each(|index| bytes.put_u32_le(*index));
        bytes.put_u32_le(self.tags.len() as u32);
        for tag in &self.tags {
            bytes.put_u32_le(tag.as_str().len() as u32);
            bytes.put_slice(tag.as_str().as_bytes());
        }
        if has_writes {
            bytes.put_u32_le(self.writes.len() as u32);
            for bits in self.writes.chunks(8) {
                bytes.put_u8(bits.iter().rfold(0_u8, |byte, bit| byte << 1 | u8::from(*bit)));
            }
        }
    }

    /// None if the bytes are invalid for a record in which `remaining` events remain.
    pub(super) fn decode(bytes: &mut dyn Buf, remaining: usize) -> Option<Self> {
        let flags = bytes.try_get_u8().ok().filter(|flags| *flags <= HAS_ANSWER + HAS_WRITES)?;
        let count = |bytes: &mut dyn Buf, size: usize| {
            let count = bytes.try_get_u32_le().ok()? as usize;
            (count <= bytes.remaining() / size).then_some(count)
        };
        let events: Vec<u32> = (0..count(bytes, 4)?).map(|_| bytes.get_u32_le()).collect();
        let mut tags = Vec::new();
        for _ in 0..count(bytes, 4)? {
            let length = count(bytes, 1)?;
            tags.push(Tag::from_stored(str::from_utf8(&bytes.copy_to_bytes(length)).ok()?));
        }
        let answer = flags & HAS_ANSWER != 0;
        let writes = if flags & HAS_WRITES == 0 { Vec::new() } else { decode_writes(bytes)? };
        let is_valid = events.is_sorted_by(|one, next| one < next)
            && events.last().is_none_or(|last| (*last as usize) < remaining + events.len());
        Some(Self { answer, events, tags, writes })
            .filter(|removed| is_valid && !removed.is_empty())
    }
}

fn decode_writes(bytes: &mut dyn Buf) -> Option<Vec<bool>> {
    let count = bytes.try_get_u32_le().ok()? as usize;
    let bits = bytes.chunk().get(..count.div_ceil(8))?;
    let writes = (0..count).map(|at| bits[at / 8] >> (at % 8) & 1 == 1).collect::<Vec<_>>();
    bytes.advance(count.div_ceil(8));
    writes.contains(&true).then_some(writes)
}

impl Record {
    /// The number of events that the effect had when it was recorded.
    pub(crate) fn original_events(&self) -> usize {
        self.links.len() + self.removed.events.len()
    }

    /// The number of writes that the effect had when it was recorded.
    pub(crate) fn original_writes(&self) -> usize {
        self.removed.writes.len().max(self.effect.records.len())
    }

    /// Compacts the record, which is at `offset`. False if `removal` keeps all, so that its bytes stay as they are.
    ///
    /// The result is the same whether or not an earlier compaction has removed a subset of these parts.
    pub(crate) fn remove(&mut self, offset: Offset, removal: &Removal) -> bool {
        if removal.fates().all(|fate| fate == Fate::Kept) {
            return false;
        }
        self.remove_events(offset, &removal.events);
        self.remove_writes(&removal.writes);
        self.remove_answer(removal.answer);
        let effect = &mut self.effect;
        if effect.events.is_empty() {
            let is_gone = !self.removed.events.is_empty() && effect.answer == RecordedAnswer::None;
            if is_gone {
                effect.metadata = Metadata::default();
            }
            // Only the heads of streams need the attempt.
            if is_gone || !self.removed.writes.is_empty() {
                effect.attempt = AttemptId { message: effect.id, ..AttemptId::default() };
            }
        }
        true
    }

    fn remove_events(&mut self, offset: Offset, events: &[Fate]) {
        let before = self.removed.clone();
        let former = std::mem::take(&mut self.effect.events).into_iter();
        for (index, (event, mut link)) in former.zip(std::mem::take(&mut self.links)).enumerate() {
            let original = before.original_index(index);
            if events.get(original as usize) == Some(&Fate::Removed) {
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
        self.removed.events.sort();
        self.removed.tags.sort();
        self.removed.tags.dedup();
    }

    fn remove_writes(&mut self, fates: &[Fate]) {
        let mut is_removed = vec![true; self.original_writes()];
        let former = std::mem::take(&mut self.effect.records).into_iter();
        for (mut write, original) in former.zip(self.removed.kept_writes()) {
            match fates.get(original) {
                Some(Fate::Removed) => continue,
                Some(Fate::Emptied) => write.value = write.value.map(|_| Bytes::new()),
                Some(Fate::Kept) | None => {}
            }
            is_removed[original] = false;
            self.effect.records.push(write);
        }
        if is_removed.contains(&true) {
            self.removed.writes = is_removed;
        }
    }

    fn remove_answer(&mut self, fate: Fate) {
        let effect = &mut self.effect;
        match fate {
            Fate::Kept => return,
            Fate::Removed => {
                effect.answer = RecordedAnswer::None;
                effect.key = None;
            }
            Fate::Emptied => {
                effect.answer = match effect.answer {
                    RecordedAnswer::Rejection(_) => RecordedAnswer::Rejection(Bytes::new()),
                    _ => RecordedAnswer::None,
                };
                if let Some(key) = &mut effect.key {
                    key.key.clear();
                }
            }
        }
        self.removed.answer = true;
        effect.payload_hash = 0;
        effect.digest = 0;
        self.key_expires_ms = 0;
    }
}
