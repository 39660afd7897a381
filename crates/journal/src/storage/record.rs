//! A record of the archive: one effect.
//!
//! Layout, numbers little-endian: the number of events; for each event its version and the offset of the stream's
//! previous event; the effect, encoded as an entry. The attempt and the records of the effect are included, so the
//! index can be rebuilt from the archive alone. An idempotency key that the index holds is included too; the entry's
//! `elapsed_ms` then stores the journal time at which the key expires.
//!
//! If a compaction has removed something, the highest bit of the number of events is set, and [`RemovedParts`] follows
//! it.

mod arena;
mod removed;

use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use catga_engine::{Effect, Entry, Metadata};
use catga_vocabulary::{EventMeta, Offset, Position, RecordedEvent};

use crate::RecordedOutcome;
use crate::storage::segment::SegmentError;

pub(crate) use self::arena::{RecordArena, Span};
pub(crate) use self::removed::RemovedParts;

/// The bit that marks a compacted record.
const IS_COMPACTED: u32 = 1 << 31;

/// An effect, with the positions of its events in their streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) effect: Effect,
    pub(crate) links: Vec<StreamLink>,
    /// Zero if the effect has no idempotency key.
    pub(crate) key_expires_ms: u64,
    pub(crate) removed: RemovedParts,
}

/// The position of an event in its stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamLink {
    pub(crate) version: u64,
    /// The offset of the stream's previous event; zero for the first.
    pub(crate) previous: Offset,
}

impl Record {
    pub(crate) fn new(effect: Effect, links: Vec<StreamLink>) -> Self {
        Self { effect, links, key_expires_ms: 0, removed: RemovedParts::default() }
    }

    pub(crate) fn encode(self) -> Bytes {
        let mut bytes = Vec::with_capacity(4 + 16 * self.links.len());
        put_head(&mut bytes, self.links.iter().copied(), &self.removed);
        let effects = vec![self.effect];
        let elapsed_ms = self.key_expires_ms;
        Entry { effects, elapsed_ms, ..Entry::default() }.encode_after(bytes)
    }

    /// None if the bytes are not a valid record.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let head = bytes.try_get_u32_le().ok()?;
        let count = (head & !IS_COMPACTED) as usize;
        let is_compacted = head & IS_COMPACTED != 0;
        let removed = if is_compacted {
            RemovedParts::decode(&mut bytes, count)?
        } else {
            RemovedParts::default()
        };
        if count > bytes.len() / 16 {
            return None;
        }
        let mut links = Vec::with_capacity(count);
        for _ in 0..count {
            let version = bytes.try_get_u64_le().ok()?;
            let previous = Offset(bytes.try_get_u64_le().ok()?);
            links.push(StreamLink { version, previous });
        }
        let Entry { mut effects, elapsed_ms: key_expires_ms, .. } = Entry::decode(&bytes).ok()?;
        let effect = effects.pop()?;
        let is_valid = effects.is_empty()
            && effect.events.len() == count
            && removed.leaves_writes(effect.records.len());
        is_valid.then_some(Self { effect, links, key_expires_ms, removed })
    }

    /// The link of an encoded record that was recorded with a single event and still has it; none for any other.
    pub(crate) fn single_link(mut bytes: &[u8]) -> Option<StreamLink> {
        let head = bytes.try_get_u32_le().ok().filter(|head| head & !IS_COMPACTED == 1)?;
        if head & IS_COMPACTED != 0 {
            RemovedParts::decode(&mut bytes, 1).filter(|removed| removed.events.is_empty())?;
        }
        let version = bytes.try_get_u64_le().ok()?;
        Some(StreamLink { version, previous: Offset(bytes.try_get_u64_le().ok()?) })
    }

    /// Decodes a record of the file at `path`.
    pub(crate) fn decode_in(path: &Path, bytes: Bytes) -> Result<Self, SegmentError> {
        let what = "cannot decode one of its records";
        Self::decode(bytes).ok_or_else(|| SegmentError::foreign(path, what))
    }

    /// The recorded answer of the command.
    pub(crate) fn outcome(&self) -> RecordedOutcome {
        let Effect { id, answer, records, metadata, .. } = &self.effect;
        RecordedOutcome::of(*id, answer, records, Some(metadata))
    }

    /// The events as readers get them.
    pub(crate) fn events(
        self,
        position: Position,
    ) -> impl DoubleEndedIterator<Item = RecordedEvent> {
        let Self { effect, links, removed, .. } = self;
        let at = effect.at;
        let id = effect.id;
        let metadata = effect.metadata;
        let events = effect.events.into_iter().zip(links).enumerate();
        events.map(move |(index, (event, place))| {
            let mut meta = EventMeta::new(position, event.stream, place.version, at);
            meta.index = removed.original_index(index);
            meta.message_id = id;
            add_metadata(&mut meta, &metadata);
            RecordedEvent {
                name: event.name.into(),
                schema: event.schema,
                payload: event.payload,
                tags: event.tags.into(),
                meta,
            }
        })
    }

    /// The one of its [`events`](Self::events) at `place`.
    pub(crate) fn event(&self, place: usize, position: Position) -> RecordedEvent {
        let effect = &self.effect;
        let (index, version) = self.index_and_version(place);
        let event = &effect.events[place];
        let mut meta = EventMeta::new(position, event.stream.clone(), version, effect.at);
        meta.index = index;
        meta.message_id = effect.id;
        add_metadata(&mut meta, &effect.metadata);
        let name = (*event.name).into();
        let tags = event.tags[..].into();
        RecordedEvent { name, schema: event.schema, payload: event.payload.clone(), tags, meta }
    }

    /// Of the event at `place`. Its index counts the events that a compaction has removed.
    pub(crate) fn index_and_version(&self, place: usize) -> (u32, u64) {
        (self.removed.original_index(place), self.links[place].version)
    }

    /// The offset of the last event before this effect, in the stream that has the events at `places`.
    pub(crate) fn before(&self, places: &[u32]) -> Option<Offset> {
        Some(self.links[*places.first()? as usize].previous)
            .filter(|previous| *previous != Offset::ZERO)
    }
}

/// Appends what precedes the effect in a record.
fn put_head(
    bytes: &mut Vec<u8>,
    links: impl ExactSizeIterator<Item = StreamLink>,
    removed: &RemovedParts,
) {
    let count = u32::try_from(links.len()).expect("the events fit into an entry");
    if removed.is_empty() {
        bytes.put_u32_le(count);
    } else {
        bytes.put_u32_le(count | IS_COMPACTED);
        removed.encode(bytes);
    }
    for link in links {
        bytes.put_u64_le(link.version);
        bytes.put_u64_le(link.previous.0);
    }
}

/// Adds the metadata of a command to that of its event.
pub(crate) fn add_metadata(meta: &mut EventMeta, command: &Metadata) {
    meta.correlation = command.correlation.clone();
    meta.causation = command.causation;
    meta.principal = command.principal.clone();
    meta.tenant = command.tenant.clone();
    meta.trace = command.trace;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conformance::Random;
    use crate::tests::random_effects::random_effect;
    use catga_vocabulary::SessionId;

    #[test]
    fn record_round_trips_and_truncated_ones_are_rejected() {
        let mut random = Random::new(1);
        for _ in 0..200 {
            let mut effect = random_effect(&mut random, SessionId(1));
            effect.conditions.clear();
            let links: Vec<_> = (1..=effect.events.len() as u64)
                .map(|version| StreamLink { version, previous: Offset(version - 1) })
                .collect();
            let record = Record::new(effect, links);
            let bytes = record.clone().encode();
            let single = record.links.first().copied().filter(|_| record.links.len() == 1);
            assert_eq!(Record::single_link(&bytes), single);
            assert_eq!(Record::decode(bytes.clone()), Some(record));
            for len in 0..bytes.len() {
                assert_eq!(Record::decode(bytes.slice(..len)), None, "cut to {len}");
            }
        }
        assert_eq!(Record::decode(Bytes::from_static(&[255; 64])), None);
    }
}
