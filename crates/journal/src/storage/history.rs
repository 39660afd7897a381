//! The effects that counted since some offset, in memory: answers by offset, events by position and
//! by stream.

mod interner;
mod summarized;

#[cfg(test)]
mod tests;

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use catga_engine::{
    ChunkedList, Effect, FixedMap, Metadata, NameList, Positions, RecordWrite, RecordedAnswer,
};
use catga_vocabulary::{
    EventMeta, MessageId, Offset, Position, RecordedEvent, StreamName, Tag, Timestamp, payload_hash,
};
use parking_lot::Mutex;

use self::interner::{Interner, NameNumber};
use super::record::{Record, RecordArena, Span, StreamLink, add_metadata};
use super::stream_walk::{StreamWalk, WalkEnd, WalkFrom};
use super::wide_effect::{ByStream, WIDE_EVENTS, next_part};
use crate::{Annotation, EventScan, Filter, PAGE_BYTES, Page, RecordedOutcome};

/// The maximum number of events or effects that one call scans when few match the filter, about a
/// millisecond's worth: the reader's lock delays the applier.
pub(crate) const SCAN_MAX: usize = 16 * 1024;

/// All effects that counted after the base offset, and their events.
///
/// Each effect is kept as the record that the archive will store, so a checkpoint only copies bytes. The frequent reads
/// find what they need beside the record, and the others decode it.
#[derive(Debug)]
pub(crate) struct History {
    incarnation: u64,
    /// The last effect before this history; zero if the history starts at offset 1.
    base: Offset,
    /// By offset, starting after the base.
    effects: ChunkedList<StoredEffect>,
    events: ChunkedList<StoredEvent>,
    /// The streams and tags of the events. They are copied, so that the allocations of an effect are reused while they
    /// are in the processor's cache.
    names: NameList,
    /// The last of `events` in each stream.
    last_events: Positions,
    /// Of the wide effects in which a reader has looked for a stream.
    by_stream: Mutex<FixedMap<Offset, Arc<ByStream>>>,
    interner: Interner,
    arena: RecordArena,
    /// Shared by all events without tags.
    no_tags: Arc<[Tag]>,
}

#[derive(Debug)]
struct StoredEffect {
    /// An encoded [`Record`].
    record: Bytes,
    id: MessageId,
    at: Timestamp,
    /// None for the default, as in most effects.
    metadata: Option<Box<Metadata>>,
    answer: Span,
    is_rejection: bool,
    has_writes: bool,
    /// The number of events up to the end of this effect.
    events_end: usize,
}

impl StoredEffect {
    fn decode(&self) -> Record {
        Record::decode(self.record.clone()).expect("this history has encoded the record")
    }

    fn writes(&self) -> Vec<RecordWrite> {
        if self.has_writes { self.decode().effect.records } else { Vec::new() }
    }

    fn outcome(&self, writes: &[RecordWrite]) -> RecordedOutcome {
        let payload = self.answer.of(&self.record);
        let answer = if self.is_rejection {
            RecordedAnswer::Rejection(payload)
        } else {
            RecordedAnswer::Reply(payload)
        };
        RecordedOutcome::of(self.id, &answer, writes, self.metadata.as_deref())
    }
}

/// An event. Data that it shares with its effect is stored there, since a journal has millions of
/// events.
///
/// The events of a stream form a linked list from the last one back, which costs one number per
/// event. A vector per stream would cost an allocation for each, and most streams are short.
#[derive(Debug)]
struct StoredEvent {
    /// Its position in the names, which is the same for all events of the stream.
    stream: usize,
    version: u64,
    name: NameNumber,
    schema: u32,
    /// Its number within the effect.
    index: u32,
    /// In the record of its effect.
    payload: Span,
    /// Their positions in the names.
    tags: Range<usize>,
    effect: usize,
    /// The index of the stream's previous event plus one; none if that is not in this history.
    previous: Option<NonZeroUsize>,
}

impl StoredEvent {
    fn previous(&self) -> Option<usize> {
        self.previous.map(|index| index.get() - 1)
    }
}

impl History {
    pub(crate) fn new(incarnation: u64, base: Offset) -> Self {
        Self {
            incarnation,
            base,
            effects: ChunkedList::default(),
            events: ChunkedList::default(),
            names: NameList::default(),
            last_events: Positions::default(),
            by_stream: Mutex::default(),
            interner: Interner::default(),
            arena: RecordArena::default(),
            no_tags: Arc::from([]),
        }
    }

    /// The offset of the last effect.
    pub(crate) fn offset(&self) -> Offset {
        Offset(self.base.0 + self.effects.len() as u64)
    }

    /// The offset before the first effect.
    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// Adds the next counted effect. `versions` and `previous` are those of its events; see
    /// [`Applied`](catga_engine::Applied). Its idempotency key is kept if it has an expiry.
    pub(crate) fn push(
        &mut self,
        mut effect: Effect,
        versions: &[u64],
        previous: &[Offset],
        expires_ms: Option<u64>,
    ) {
        let key_expires_ms = keep_recorded_parts(&mut effect, expires_ms);
        let link = |(&version, &previous): (&u64, &Offset)| StreamLink { version, previous };
        let links = versions.iter().zip(previous).map(link);
        let record = self.arena.encode(&effect, links, key_expires_ms);

        let effect_index = self.effects.len();
        for ((event, version), index) in effect.events.iter().zip(versions).zip(0_u32..) {
            let (stream, previous) = self.extend(&event.stream);
            let first_tag = self.names.next_position();
            for tag in &event.tags {
                self.names.push(tag.as_str());
            }
            self.events.push(StoredEvent {
                stream,
                version: *version,
                name: self.interner.intern(&event.name),
                schema: event.schema,
                index,
                payload: self.arena.payload(index as usize, event.payload.len()),
                tags: first_tag..self.names.next_position(),
                effect: effect_index,
                previous,
            });
        }
        let metadata = effect.metadata;
        self.effects.push(StoredEffect {
            record,
            id: effect.id,
            at: effect.at,
            metadata: (metadata != Metadata::default()).then(|| Box::new(metadata)),
            answer: self.arena.answer(effect.answer.bytes().len()),
            is_rejection: matches!(effect.answer, RecordedAnswer::Rejection(_)),
            has_writes: !effect.records.is_empty(),
            events_end: self.events.len(),
        });
    }

    /// Makes the next event the last of its stream. Returns the position of the stream's name, and the link to its
    /// previous event.
    fn extend(&mut self, stream: &StreamName) -> (usize, Option<NonZeroUsize>) {
        let hash = stream_hash(stream);
        let next = self.events.len();
        let Some(last) = self.last_events.find(hash, |index| self.is_in(index, stream)) else {
            self.last_events.insert(hash, next);
            return (self.names.push(stream.as_str()), None);
        };
        self.last_events.replace(hash, last, next);
        (self.event(last).stream, NonZeroUsize::new(last + 1))
    }

    /// The index of the stream's last event.
    fn last_event(&self, stream: &StreamName) -> Option<usize> {
        self.last_events.find(stream_hash(stream), |index| self.is_in(index, stream))
    }

    /// True if the event at `index` belongs to `stream`.
    fn is_in(&self, index: usize, stream: &StreamName) -> bool {
        self.stream_of(index) == stream.as_str()
    }

    /// The stream of the event at `index`.
    fn stream_of(&self, index: usize) -> &str {
        self.names.get(self.event(index).stream)
    }

    /// Combines an event with the data in its effect.
    fn recorded_event(&self, event: &StoredEvent, effect: &StoredEffect) -> RecordedEvent {
        self.recorded_in(StreamName::from_stored(self.names.get(event.stream)), event, effect)
    }

    /// As [`recorded_event`](Self::recorded_event), for a reader that has the name of the event's stream.
    fn recorded_in(
        &self,
        stream: StreamName,
        event: &StoredEvent,
        effect: &StoredEffect,
    ) -> RecordedEvent {
        let position = Position {
            incarnation: self.incarnation,
            partition: 0,
            offset: self.offset_at(event.effect),
        };
        let mut meta = EventMeta::new(position, stream, event.version, effect.at);
        meta.index = event.index;
        meta.message_id = effect.id;
        if let Some(metadata) = &effect.metadata {
            add_metadata(&mut meta, metadata);
        }
        let tags = if event.tags.is_empty() {
            Arc::clone(&self.no_tags)
        } else {
            event.tags.clone().map(|tag| Tag::from_stored(self.names.get(tag))).collect()
        };
        RecordedEvent {
            name: Arc::clone(self.interner.name(event.name)),
            schema: event.schema,
            payload: event.payload.of(&effect.record),
            tags,
            meta,
        }
    }

    /// As [`outcome`](Self::outcome), with the annotation of the effect.
    pub(crate) fn annotated_outcome(
        &self,
        offset: Offset,
    ) -> Option<(RecordedOutcome, Option<Annotation>)> {
        let effect = self.stored(offset)?;
        let writes = effect.writes();
        Some((effect.outcome(&writes), Annotation::of(&writes)))
    }

    /// The answer of the effect at `offset`; none if it is not in this history.
    pub(crate) fn outcome(&self, offset: Offset) -> Option<RecordedOutcome> {
        let effect = self.stored(offset)?;
        Some(effect.outcome(&effect.writes()))
    }

    /// The digest of the command whose effect is at `offset`; none if it is not in this history.
    pub(crate) fn digest(&self, offset: Offset) -> Option<u64> {
        Some(self.effect(offset)?.digest)
    }

    /// The id and the cause of the effect at `offset`; none if it is not in this history.
    pub(crate) fn ids(&self, offset: Offset) -> Option<(MessageId, Option<MessageId>)> {
        let effect = self.stored(offset)?;
        Some((effect.id, effect.metadata.as_ref().and_then(|metadata| metadata.causation)))
    }

    /// The writes of the effect at `offset`; empty if it is not in this history.
    pub(crate) fn writes(&self, offset: Offset) -> Vec<RecordWrite> {
        self.stored(offset).map(StoredEffect::writes).unwrap_or_default()
    }

    /// The record at `offset`; none if it is not in this history.
    pub(crate) fn record(&self, offset: Offset) -> Option<Record> {
        self.stored(offset).map(StoredEffect::decode)
    }

    /// Adds the events of one stream after its version `after` to `events`, newest first. True if no older layer needs
    /// to be read.
    pub(crate) fn read_stream_backwards(
        &self,
        stream: &StreamName,
        after: u64,
        events: &mut Vec<RecordedEvent>,
    ) -> bool {
        let mut next = self.last_event(stream);
        while let Some(event) = next.and_then(|index| self.events.get(index)) {
            if event.version <= after {
                return true;
            }
            if events.is_empty() {
                events.reserve_exact((event.version - after) as usize);
            }
            let effect = self.effects.get(event.effect);
            events.extend(effect.map(|effect| self.recorded_in(stream.clone(), event, effect)));
            next = event.previous();
        }
        events.last().is_some_and(|oldest| oldest.meta.version == after + 1)
    }

    /// The encoded records of all effects, in order.
    pub(crate) fn records(&self) -> impl Iterator<Item = Bytes> {
        self.effects.iter_from(0).map(|stored| stored.record.clone())
    }

    /// What is recorded of the effect at `offset`; none if it is not in this history.
    pub(crate) fn effect(&self, offset: Offset) -> Option<Effect> {
        Some(self.record(offset)?.effect)
    }

    /// The number of events up to the end of the effect at `offset`.
    fn events_end(&self, offset: Offset) -> usize {
        match self.stored(offset) {
            Some(effect) => effect.events_end,
            None if offset <= self.base => 0,
            None => self.events.len(),
        }
    }

    fn stored(&self, offset: Offset) -> Option<&StoredEffect> {
        self.effects.get(usize::try_from(offset.0.checked_sub(self.base.0 + 1)?).ok()?)
    }

    fn offset_at(&self, index: usize) -> Offset {
        Offset(self.base.0 + index as u64 + 1)
    }

    /// See [`Journal::page`](crate::Journal::page); `after` is not below the base.
    pub(crate) fn page(&self, after: Offset, filter: &Filter, limit: usize) -> Page {
        let mut start = self.events_end(after);
        let first = start;
        let mut page = Page {
            // Most readers match nearly all events or have almost caught up, so little capacity is wasted.
            events: Vec::with_capacity((self.events.len() - start).min(limit)),
            // A reader ahead of this node keeps its offset.
            upto: after,
        };
        let mut events = self.events.iter_from(start);
        let index = usize::try_from(after.0.saturating_sub(self.base.0)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        for (effect, scanned) in self.effects.iter_from(index).zip(1..) {
            let own = events.by_ref().take(effect.events_end - start);
            let wanted = own.filter(|event| filter.wants(self.interner.name(event.name)));
            let wanted = wanted.inspect(|event| bytes += event.payload.len());
            page.events.extend(wanted.map(|event| self.recorded_event(event, effect)));
            page.upto = page.upto.next();
            start = effect.events_end;
            let scanned = (start - first).max(scanned);
            if page.events.len() >= limit || bytes >= PAGE_BYTES || scanned >= SCAN_MAX {
                break;
            }
        }
        page
    }

    /// See [`Journal::page_before`](crate::Journal::page_before); `last` is the first effect to read, and must be in
    /// this history.
    pub(crate) fn page_back(&self, last: Offset, filter: &Filter, limit: usize) -> Page {
        let mut page = Page { events: Vec::new(), upto: last.next() };
        let mut end = self.events_end(last);
        let mut bytes = 0;
        let mut scanned = 0;
        while page.upto > self.base.next() {
            let offset = Offset(page.upto.0 - 1);
            let Some(effect) = self.stored(offset) else { break };
            let start = self.events_end(Offset(offset.0 - 1));
            let own = (start..end).rev().filter_map(|index| self.events.get(index));
            for event in own.filter(|event| filter.wants(self.interner.name(event.name))) {
                bytes += event.payload.len();
                page.events.push(self.recorded_event(event, effect));
            }
            page.upto = offset;
            scanned += (end - start).max(1);
            end = start;
            if page.events.len() >= limit || bytes >= PAGE_BYTES || scanned >= SCAN_MAX {
                break;
            }
        }
        page
    }

    /// Continues `walk` in this history, and pauses after about `SCAN_MAX` events.
    pub(crate) fn walk_stream(&self, walk: &mut StreamWalk<'_>, from: WalkFrom) -> WalkEnd {
        let stream = walk.stream;
        let last = match from {
            WalkFrom::Last => match self.last_event(stream) {
                Some(last) => last,
                None => return WalkEnd::Below,
            },
            WalkFrom::Effect(offset) => match self.last_in_effect(stream, offset) {
                Some(last) => last,
                None => return WalkEnd::NotInStream,
            },
        };
        let turn_end = walk.passed + SCAN_MAX;
        let mut next = self.events.get(last);
        while let Some(newest) = next {
            let offset = self.offset_at(newest.effect);
            let effect = newest.effect;
            if walk.passed >= turn_end {
                return WalkEnd::Paused(offset);
            }
            let stored = if walk.wants(offset) { self.effects.get(effect) } else { None };
            let recorded = |event: &StoredEvent| {
                stored.map(|effect| self.recorded_in(stream.clone(), event, effect))
            };
            let mut events = Vec::new();
            let mut count = 0;
            if walk.part.is_some() && newest.index as usize >= WIDE_EVENTS {
                let start = self.events_at(offset).start;
                let by_stream = self.by_stream(offset);
                let event = |place: usize| self.event(start + place);
                let own = by_stream.of(stream.as_str(), |place| self.stream_of(start + place));
                for place in walk
                    .select(offset, own, |place| (event(place).index, event(place).version))
                    .iter()
                    .rev()
                {
                    events.extend(recorded(event(*place as usize)));
                }
                count = own.len();
                next = event(own[0] as usize).previous().map(|index| self.event(index));
            }
            while let Some(event) = next.filter(|event| event.effect == effect) {
                events.extend(recorded(event));
                count += 1;
                next = event.previous().and_then(|index| self.events.get(index));
            }
            if !walk.pass(offset, count, 0, events) {
                return WalkEnd::Complete;
            }
        }
        WalkEnd::Below
    }

    /// The index of the stream's last event in the effect at `offset`.
    fn last_in_effect(&self, stream: &StreamName, offset: Offset) -> Option<usize> {
        let all = self.events_at(offset);
        if all.len() < WIDE_EVENTS {
            return all.rev().find(|index| self.is_in(*index, stream));
        }
        let name = |place: usize| self.stream_of(all.start + place);
        let by_stream = self.by_stream(offset);
        by_stream.of(stream.as_str(), name).last().map(|place| all.start + *place as usize)
    }

    /// The [`next_part`] of the next effect of `scan`; none if that is not in this history.
    pub(crate) fn part(
        &self,
        scan: &EventScan,
        limit: usize,
    ) -> Option<(Vec<RecordedEvent>, Option<u32>)> {
        let offset = scan.next_offset();
        let effect = self.stored(offset)?;
        let all = self.events_at(offset);
        let event = |place: usize| self.event(all.start + place);
        let (places, rest) = next_part((scan, limit), offset, all.len(), |place| {
            (event(place).index, event(place).version)
        });
        Some((places.map(|place| self.recorded_event(event(place), effect)).collect(), rest))
    }

    fn by_stream(&self, offset: Offset) -> Arc<ByStream> {
        let all = self.events_at(offset);
        let new = || Arc::new(ByStream::new(all.len(), |place| self.stream_of(all.start + place)));
        Arc::clone(self.by_stream.lock().entry(offset).or_insert_with(new))
    }

    /// The indexes of the events of the effect at `offset`.
    fn events_at(&self, offset: Offset) -> Range<usize> {
        self.events_end(Offset(offset.0.saturating_sub(1)))..self.events_end(offset)
    }

    fn event(&self, index: usize) -> &StoredEvent {
        self.events.get(index).expect("an effect or a link of this history names the event")
    }
}

fn stream_hash(stream: &StreamName) -> u64 {
    payload_hash(stream.as_str().as_bytes())
}

/// Removes what only the engine needs, and the key if it has no expiry. Returns the expiry for the record.
///
/// Nodes of different releases compare their records, so what is kept must never change.
fn keep_recorded_parts(effect: &mut Effect, expires_ms: Option<u64>) -> u64 {
    // A new field of an effect must be named here.
    let Effect {
        key,
        payload_hash,
        key_retention_ms,
        low_water,
        kept,
        conditions,
        directive,
        id: _,
        attempt: _,
        digest: _,
        at: _,
        answer: _,
        events: _,
        records: _,
        metadata: _,
    } = effect;
    *key_retention_ms = 0;
    *low_water = 0;
    *directive = None;
    kept.clear();
    conditions.clear();
    if let Some(expires_ms) = expires_ms
        && key.is_some()
    {
        return expires_ms;
    }
    *key = None;
    *payload_hash = 0;
    0
}
