//! The effects that counted since some offset, in memory: answers by offset, events by position and
//! by stream.

mod chunked_list;
mod interner;
mod key_texts;
mod last_events;
pub(crate) mod pages;

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use catga_core::{
    AttemptId, EventMeta, MessageId, NewEvent, Offset, Position, RecordedEvent, StreamName, Tag,
    Timestamp,
};
use catga_engine::{Effect, FixedMap, Metadata, RecordWrite, RecordedAnswer};
use parking_lot::Mutex;

use self::chunked_list::ChunkedList;
use self::interner::{Interner, NameNumber};
use self::key_texts::{KeyTextRange, KeyTexts};
use self::last_events::LastEvents;
use crate::RecordedOutcome;
use crate::storage::record::{Record, RecordEncoder, StreamLink, add_metadata};
use crate::storage::wide_effect::ByStream;

/// All effects that counted after the base offset, and their events.
///
/// Payloads are never copied. On the node that proposed an effect they are the handler's buffers;
/// on other nodes they share the bytes of the entry, which is nearly all payload of counted
/// effects.
#[derive(Debug)]
pub(crate) struct History {
    incarnation: u64,
    /// The last effect before this history; zero if the history starts at offset 1.
    base: Offset,
    /// By offset, starting after the base.
    effects: ChunkedList<StoredEffect>,
    events: ChunkedList<StoredEvent>,
    last_events: LastEvents,
    /// Of the wide effects in which a reader has looked for a stream.
    by_stream: Mutex<FixedMap<Offset, Arc<ByStream>>>,
    interner: Interner,
    keys: ChunkedList<StoredKey>,
    key_texts: KeyTexts,
    /// Shared by all events without tags.
    no_tags: Arc<[Tag]>,
}

#[derive(Debug)]
struct StoredEffect {
    id: MessageId,
    at: Timestamp,
    /// None for the default, as in most effects.
    metadata: Option<Box<Metadata>>,
    answer: RecordedAnswer,
    digest: u64,
    /// The number of events up to the end of this effect.
    events_end: usize,
    attempt: AttemptId,
    records: Box<[RecordWrite]>,
    /// Its place in `keys` plus one.
    key: Option<NonZeroUsize>,
}

/// The idempotency key of an effect, from which the index can be rebuilt.
#[derive(Debug)]
struct StoredKey {
    text: KeyTextRange,
    payload_hash: u64,
    expires_ms: u64,
}

/// An event. Data that it shares with its effect is stored there, since a journal has millions of
/// events.
///
/// The events of a stream form a linked list from the last one back, which costs one number per
/// event. A vector per stream would cost an allocation for each, and most streams are short.
#[derive(Debug)]
struct StoredEvent {
    stream: StreamName,
    version: u64,
    name: NameNumber,
    schema: u32,
    /// Its number within the effect.
    index: u32,
    payload: Bytes,
    /// None for no tags, as in most events.
    tags: Option<Arc<[Tag]>>,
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
            last_events: LastEvents::default(),
            by_stream: Mutex::default(),
            interner: Interner::default(),
            keys: ChunkedList::default(),
            key_texts: KeyTexts::default(),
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

    /// Adds the next counted effect. `versions` are those of its events. Its idempotency key
    /// is kept if it has an expiry.
    pub(crate) fn push(&mut self, effect: Effect, versions: &[u64], expires_ms: Option<u64>) {
        let effect_index = self.effects.len();
        let Effect { id, at, metadata, attempt, records, key, payload_hash, .. } = effect;
        let key = key.zip(expires_ms).and_then(|(key, expires_ms)| {
            self.keys.push(StoredKey { text: self.key_texts.push(&key), payload_hash, expires_ms });
            NonZeroUsize::new(self.keys.len())
        });
        for ((event, version), index) in effect.events.into_iter().zip(versions).zip(0..) {
            let tags = (!event.tags.is_empty()).then(|| event.tags.into());
            let (stream, previous) = self.extend(event.stream);
            self.events.push(StoredEvent {
                stream,
                version: *version,
                name: self.interner.intern(&event.name),
                schema: event.schema,
                index,
                payload: event.payload,
                tags,
                effect: effect_index,
                previous,
            });
        }
        self.effects.push(StoredEffect {
            id,
            at,
            metadata: (metadata != Metadata::default()).then(|| Box::new(metadata)),
            answer: effect.answer,
            digest: effect.digest,
            events_end: self.events.len(),
            attempt,
            records: records.into(),
            key,
        });
    }

    /// Makes the next event the last of its stream. Returns the shared name of the stream and the
    /// index of its previous event.
    fn extend(&mut self, stream: StreamName) -> (StreamName, Option<NonZeroUsize>) {
        let events = &self.events;
        let previous = self.last_events.replace(&stream, events);
        match previous.and_then(|previous| Some((previous, events.get(previous)?))) {
            None => (stream, None),
            Some((index, last)) => (last.stream.clone(), NonZeroUsize::new(index + 1)),
        }
    }

    /// Combines an event with the data in its effect.
    fn recorded_event(&self, event: &StoredEvent, effect: &StoredEffect) -> RecordedEvent {
        let position = Position {
            incarnation: self.incarnation,
            partition: 0,
            offset: self.offset_at(event.effect),
        };
        let mut meta = EventMeta::new(position, event.stream.clone(), event.version, effect.at);
        meta.index = event.index;
        meta.message_id = effect.id;
        if let Some(metadata) = &effect.metadata {
            add_metadata(&mut meta, metadata);
        }
        RecordedEvent {
            name: Arc::clone(self.interner.name(event.name)),
            schema: event.schema,
            payload: event.payload.clone(),
            tags: Arc::clone(event.tags.as_ref().unwrap_or(&self.no_tags)),
            meta,
        }
    }

    /// As [`outcome`](Self::outcome), with the annotation of the effect.
    pub(crate) fn annotated_outcome(
        &self,
        offset: Offset,
    ) -> Option<(RecordedOutcome, Option<crate::Annotation>)> {
        let effect = self.stored(offset)?;
        Some((self.outcome(offset)?, crate::Annotation::of(&effect.records)))
    }

    /// The answer of the effect at `offset`; none if it is not in this history.
    pub(crate) fn outcome(&self, offset: Offset) -> Option<RecordedOutcome> {
        let effect = self.stored(offset)?;
        Some(RecordedOutcome::of(
            effect.id,
            &effect.answer,
            &effect.records,
            effect.metadata.as_deref(),
        ))
    }

    /// The digest of the command whose effect is at `offset`; none if it is not in this history.
    pub(crate) fn digest(&self, offset: Offset) -> Option<u64> {
        Some(self.stored(offset)?.digest)
    }

    /// The id and the cause of the effect at `offset`; none if it is not in this history.
    pub(crate) fn ids(&self, offset: Offset) -> Option<(MessageId, Option<MessageId>)> {
        let effect = self.stored(offset)?;
        Some((effect.id, effect.metadata.as_ref().and_then(|metadata| metadata.causation)))
    }

    /// The writes of the effect at `offset`; none if it is not in this history.
    pub(crate) fn writes(&self, offset: Offset) -> &[RecordWrite] {
        self.stored(offset).map_or(&[], |effect| &effect.records)
    }

    /// The effect at `offset`, without the links to earlier events; none if it is not in this history.
    pub(crate) fn unlinked_record(&self, offset: Offset) -> Option<Record> {
        let key = self.key(self.stored(offset)?).map(|it| self.key_texts.get(it.text, None));
        let link = |it| StreamLink { version: self.event(it).version, previous: Offset::ZERO };
        let links = self.events_at(offset).map(link).collect::<Vec<_>>();
        Some(Record::new(Effect { key, ..self.effect(offset)? }, links))
    }

    /// Adds the events of one stream after its version `after` to `events`, newest first. True if no older layer needs
    /// to be read.
    pub(crate) fn read_stream_backwards(
        &self,
        stream: &StreamName,
        after: u64,
        events: &mut Vec<RecordedEvent>,
    ) -> bool {
        let mut next = self.last_events.last(stream, &self.events);
        while let Some(event) = next.and_then(|index| self.events.get(index)) {
            if event.version <= after {
                return true;
            }
            if events.is_empty() {
                events.reserve_exact((event.version - after) as usize);
            }
            let effect = self.effects.get(event.effect);
            events.extend(effect.map(|effect| self.recorded_event(event, effect)));
            next = event.previous();
        }
        events.last().is_some_and(|oldest| oldest.meta.version == after + 1)
    }

    /// The last effect with an event of the stream, if there is one.
    pub(crate) fn last_offset_of(&self, stream: &StreamName) -> Option<Offset> {
        let index = self.last_events.last(stream, &self.events)?;
        Some(self.offset_at(self.events.get(index)?.effect))
    }

    /// Encodes all effects for the archive, in order. `below` returns the last effect of a stream
    /// before this history.
    pub(crate) fn records<'a, E>(
        &'a self,
        mut below: impl FnMut(&StreamName) -> Result<Offset, E> + 'a,
    ) -> impl Iterator<Item = Result<Bytes, E>> + 'a {
        let (mut encoder, mut start) = (RecordEncoder::default(), 0);
        self.effects.iter_from(0).map(move |stored| {
            let own = std::mem::replace(&mut start, stored.events_end)..stored.events_end;
            let (effect, links) = encoder.parts();
            links.clear();
            for event in own.clone().map(|index| self.event(index)) {
                let previous = match event.previous().and_then(|index| self.events.get(index)) {
                    Some(previous) => self.offset_at(previous.effect),
                    None if event.version > 1 => below(&event.stream)?,
                    None => Offset::ZERO,
                };
                links.push(StreamLink { version: event.version, previous });
            }
            self.copy_effect(stored, own, effect);
            let key = self.key(stored);
            effect.key = key.map(|it| self.key_texts.get(it.text, effect.key.take()));
            effect.payload_hash = key.map_or(0, |it| it.payload_hash);
            Ok(encoder.encode(key.map_or(0, |it| it.expires_ms)))
        })
    }

    /// Sets `effect` as [`effect`](Self::effect) returns it, and reuses its allocations.
    pub(crate) fn read_effect(&self, offset: Offset, effect: &mut Effect) -> Option<()> {
        self.copy_effect(self.stored(offset)?, self.events_at(offset), effect);
        Some(())
    }

    /// The effect at `offset` without its conditions and its idempotency key, as a snapshot stores it.
    pub(crate) fn effect(&self, offset: Offset) -> Option<Effect> {
        let mut effect = Effect::default();
        self.read_effect(offset, &mut effect).map(|()| effect)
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

    fn key(&self, effect: &StoredEffect) -> Option<&StoredKey> {
        self.keys.get(effect.key?.get() - 1)
    }

    fn offset_at(&self, index: usize) -> Offset {
        Offset(self.base.0 + index as u64 + 1)
    }

    /// Sets the stored fields of `effect`, and reuses its allocations.
    fn copy_effect(&self, stored: &StoredEffect, events: Range<usize>, effect: &mut Effect) {
        (effect.id, effect.at, effect.attempt) = (stored.id, stored.at, stored.attempt);
        (effect.answer, effect.digest) = (stored.answer.clone(), stored.digest);
        effect.metadata = stored.metadata.as_deref().cloned().unwrap_or_default();
        stored.records[..].clone_into(&mut effect.records);
        let mut spare_name = effect.events.pop().map(|event| event.name);
        effect.events.clear();
        effect.events.extend(events.map(|index| {
            let event = self.event(index);
            let name = &**self.interner.name(event.name);
            NewEvent {
                stream: event.stream.clone(),
                name: spare_name.take_if(|it| it == name).unwrap_or_else(|| name.to_owned().into()),
                schema: event.schema,
                tags: event.tags.as_deref().unwrap_or_default().to_vec(),
                payload: event.payload.clone(),
            }
        }));
    }
}
