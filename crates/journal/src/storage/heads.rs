//! The heads of streams, records, tags and idempotency keys, which the engine reads for its verdicts. Recent changes
//! are in memtables, all others in the index on disk.

mod format;
mod key_expiry;
mod memtable;
mod range;
mod recent_keys;
mod stream_range;
mod vacant;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use catga_engine::{
    Entry, FixedMap, IdempotencyKey, KeyHead, MemoryState, RecordHead, RememberedKeys, State,
    StreamHead,
};
use catga_vocabulary::{AttemptId, Condition, Offset, RecordedEvent, StreamName, Tag};

use self::format::tag_last;
use self::key_expiry::KeyExpiry;
use self::vacant::VacantRanges;
use super::index::Index;
use super::segment::SegmentError;
use crate::KeptFrom;

pub(crate) use self::format::{
    KeyDigest, forgotten_upto, is_expired_key, key_head, record_head, stream_head,
};
pub(crate) use self::memtable::Memtable;

/// The engine's state, as an LSM tree.
///
/// The engine reads it while it applies an entry and must not wait for the disk, so the keys in an
/// entry are [prefetched](Self::prefetch). A replica in memory has no index and prefetches nothing.
#[derive(Debug, Default)]
pub(crate) struct Heads {
    /// The changes since the last checkpoint began; all heads for a replica in memory.
    pub(crate) memtable: Memtable,
    older: Option<OlderLayers>,
    prefetched: Prefetched,
    /// Empty if there is an index.
    key_expiry: KeyExpiry,
}

/// The layers below the active memtable.
#[derive(Clone, Debug)]
struct OlderLayers {
    /// The memtables that pending checkpoints write, oldest first.
    frozen: Vec<Arc<Memtable>>,
    index: Index,
    /// Of `index`, and replaced with it.
    vacant: VacantRanges,
}

/// The heads of the next entry that exist, and that the active memtable lacks.
#[derive(Debug, Default)]
struct Prefetched {
    streams: FixedMap<StreamName, StreamHead>,
    records: FixedMap<StreamName, RecordHead>,
    tags: FixedMap<Tag, Offset>,
    /// For each effect, if it has an idempotency key.
    keys: Vec<Option<PrefetchedKey>>,
}

#[derive(Clone, Copy, Debug)]
struct PrefetchedKey {
    digest: KeyDigest,
    /// Its head in the older layers.
    head: Option<KeyHead>,
}

/// The result of a lookup in memory.
pub(crate) enum RecordLookup {
    /// The record, or its absence, is known in memory.
    Found(Option<RecordHead>),
    /// The record must be read from the index.
    InIndex(Index),
}

/// A pending lookup of a stream's mark. It begins under the lock of the heads, and reads the index without it.
pub(crate) struct MarkLookup(Option<(StreamName, RecordLookup)>);

/// The marks of the streams of some events.
pub(crate) struct MarkLookups {
    lookups: Vec<(StreamName, MarkLookup)>,
    /// The first kept version of each of these streams; zero until its mark is read.
    kept: FixedMap<StreamName, u64>,
}

impl Heads {
    /// Looks up a record in memory. The caller reads the index without the lock.
    pub(crate) fn record(&self, key: &StreamName) -> RecordLookup {
        let frozen = || self.frozen().iter().rev();
        match self
            .memtable
            .record(key)
            .or_else(|| frozen().find_map(|memtable| memtable.record(key)))
        {
            Some(head) => RecordLookup::Found(head),
            None => match &self.older {
                Some(older) => RecordLookup::InIndex(older.index.clone()),
                None => RecordLookup::Found(None),
            },
        }
    }

    /// A state in memory.
    pub(crate) fn in_memory(state: MemoryState) -> Self {
        let key_expiry = KeyExpiry::of(&state);
        Self { memtable: Memtable::of(state), key_expiry, ..Self::default() }
    }

    /// A state that `index` holds.
    pub(crate) fn on_disk(index: Index) -> Self {
        // The greatest offset is always correct: readers then look up the marks of all streams.
        let forgotten_upto = forgotten_upto(&index).unwrap_or(Offset(u64::MAX));
        let memtable = Memtable::above(forgotten_upto);
        let older = OlderLayers { frozen: Vec::new(), index, vacant: VacantRanges::default() };
        Self { memtable, older: Some(older), ..Self::default() }
    }

    /// Looks up an idempotency key in the memtables of a replica on disk. The caller reads the [index](Self::index)
    /// without the lock.
    pub(crate) fn recent_key(&self, digest: KeyDigest) -> Option<KeyHead> {
        let frozen = || self.older.as_ref()?.frozen_key(digest);
        self.memtable.keys.get(digest).or_else(frozen)
    }

    pub(crate) fn index(&self) -> Option<&Index> {
        self.older.as_ref().map(|older| &older.index)
    }

    /// The memtables that pending checkpoints write, oldest first.
    pub(crate) fn frozen(&self) -> &[Arc<Memtable>] {
        self.older.as_ref().map_or(&[], |older| &older.frozen)
    }

    /// Adds the counts of the idempotency keys in memory, as of `time_ms`, to `others`. Keys of a replica on disk do
    /// not count.
    pub(crate) fn count_keys(&self, time_ms: u64, others: RememberedKeys) -> RememberedKeys {
        self.key_expiry.count(time_ms, others)
    }

    /// Prefetches all heads that the engine may read while it applies `entry`.
    pub(crate) fn prefetch(&mut self, entry: &Entry) -> Result<(), SegmentError> {
        let Some(older) = &mut self.older else { return Ok(()) };
        let memtable = &self.memtable;
        let prefetched = &mut self.prefetched;
        clear(&mut prefetched.streams);
        clear(&mut prefetched.records);
        clear(&mut prefetched.tags);
        prefetched.keys.clear();
        for effect in &entry.effects {
            prefetched.keys.push(effect.key.as_ref().map(|key| older.key(key)).transpose()?);
            // The events and the condition of an effect mostly name one stream.
            let mut last = None;
            let streams = effect.conditions.iter().filter_map(Condition::stream);
            for stream in effect.events.iter().map(|event| &event.stream).chain(streams) {
                if last.replace(stream) != Some(stream)
                    && memtable.state.get_stream(stream).is_none()
                    && !prefetched.streams.contains_key(stream)
                    && let Some(head) = older.stream(stream)?
                {
                    prefetched.streams.insert(stream.clone(), head);
                }
            }
            for condition in &effect.conditions {
                if let Condition::RecordAt { key, .. } = condition
                    && memtable.record(key).is_none()
                    && !prefetched.records.contains_key(key)
                    && let Some(head) = older.record(key)?
                {
                    prefetched.records.insert(key.clone(), head);
                }
                if let Condition::TagQuiet { tag, .. } = condition
                    && memtable.state.get_tag(tag).is_none()
                    && !prefetched.tags.contains_key(tag)
                    && let Some(last) = older.tag(tag)?
                {
                    prefetched.tags.insert(tag.clone(), last);
                }
            }
        }
        Ok(())
    }

    /// Freezes the active memtable for a checkpoint, and starts a new one.
    pub(crate) fn freeze(&mut self) -> Arc<Memtable> {
        let frozen = Arc::new(self.memtable.take());
        if let Some(older) = &mut self.older {
            older.frozen.push(Arc::clone(&frozen));
        }
        frozen
    }

    /// Replaces the oldest `count` frozen memtables by `index`, which has their changes. Returns
    /// them, so that the caller frees them outside of the lock.
    pub(crate) fn replace_frozen(&mut self, count: usize, index: Index) -> Vec<Arc<Memtable>> {
        let Some(older) = &mut self.older else { return Vec::new() };
        older.index = index;
        older.vacant = VacantRanges::default();
        older.frozen.drain(..count.min(older.frozen.len())).collect::<Vec<_>>()
    }

    /// The last offset at which there may be a forgotten event; zero if nothing is forgotten.
    pub(crate) fn forgotten_upto(&self) -> Offset {
        self.memtable.forgotten_upto
    }

    /// Begins to look up the mark of `stream`, for a reader of its events from the offset `from` on.
    pub(crate) fn mark(&self, stream: &StreamName, from: Offset) -> MarkLookup {
        MarkLookup((from.max(Offset(1)) <= self.forgotten_upto()).then(|| {
            let key = KeptFrom::key(stream);
            let lookup = self.record(&key);
            (key, lookup)
        }))
    }
}

impl OlderLayers {
    fn newest_first(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        self.frozen.iter().rev()
    }

    fn stream(&mut self, name: &StreamName) -> Result<Option<StreamHead>, SegmentError> {
        let frozen = self.newest_first().find_map(|layer| layer.state.get_stream(name));
        if frozen.is_some() || self.vacant.contains(name) {
            return Ok(frozen);
        }
        let head = stream_head(&self.index, name)?;
        if head.is_none() {
            self.vacant.note_miss(&self.index, name);
        }
        Ok(head)
    }

    fn record(&self, key: &StreamName) -> Result<Option<RecordHead>, SegmentError> {
        let frozen = self.newest_first().find_map(|layer| layer.record(key));
        frozen.map_or_else(|| record_head(&self.index, key), Ok)
    }

    fn frozen_key(&self, digest: KeyDigest) -> Option<KeyHead> {
        self.newest_first().find_map(|layer| layer.keys.get(digest))
    }

    fn key(&self, key: &IdempotencyKey) -> Result<PrefetchedKey, SegmentError> {
        let digest = KeyDigest::of(key);
        let frozen = self.frozen_key(digest);
        let head = if frozen.is_some() { frozen } else { key_head(&self.index, digest)? };
        Ok(PrefetchedKey { digest, head })
    }

    fn tag(&self, tag: &Tag) -> Result<Option<Offset>, SegmentError> {
        let frozen = self.newest_first().find_map(|layer| layer.state.get_tag(tag));
        if frozen.is_some() { Ok(frozen) } else { tag_last(&self.index, tag) }
    }
}

impl MarkLookup {
    /// The mark; the default, which keeps all events, if there is none.
    pub(crate) fn read(self) -> Result<KeptFrom, SegmentError> {
        let head = match self.0 {
            None => None,
            Some((_, RecordLookup::Found(head))) => head,
            Some((key, RecordLookup::InIndex(index))) => record_head(&index, &key)?,
        };
        Ok(head.and_then(|head| KeptFrom::decode(&head.value)).unwrap_or_default())
    }
}

impl MarkLookups {
    /// Begins to look up the marks that may concern `events`.
    pub(crate) fn of(heads: &Heads, events: &[RecordedEvent]) -> Self {
        let mut lookups = Vec::new();
        let mut kept = FixedMap::default();
        for meta in events.iter().map(|event| &event.meta) {
            let offset = meta.position.offset;
            if offset <= heads.forgotten_upto() && kept.insert(meta.stream.clone(), 0).is_none() {
                lookups.push((meta.stream.clone(), heads.mark(&meta.stream, offset)));
            }
        }
        Self { lookups, kept }
    }

    /// Removes the forgotten events from `events`.
    pub(crate) fn remove_forgotten(
        self,
        events: &mut Vec<RecordedEvent>,
    ) -> Result<(), SegmentError> {
        let Self { lookups, mut kept } = self;
        for (stream, lookup) in lookups {
            kept.insert(stream, lookup.read()?.version);
        }
        if !kept.is_empty() {
            events.retain(|event| kept.get(&event.meta.stream) <= Some(&event.meta.version));
        }
        Ok(())
    }
}

/// Empties `map`. It keeps its memory for the next entry, unless this one was unusually large.
fn clear<K, V>(map: &mut FixedMap<K, V>) {
    if map.capacity() > 1024 { *map = FixedMap::default() } else { map.clear() }
}

impl State for Heads {
    fn get_stream(&self, name: &StreamName) -> Option<StreamHead> {
        let prefetched = || self.prefetched.streams.get(name).copied();
        self.memtable.state.get_stream(name).or_else(prefetched)
    }

    fn put_stream(&mut self, name: &StreamName, head: StreamHead) {
        self.prefetched.streams.remove(name);
        self.memtable.state.put_stream(name, head);
    }

    fn append(&mut self, name: &StreamName, offset: Offset, writer: AttemptId) -> StreamHead {
        // A removal hashes the name even if the map is empty.
        if !self.prefetched.streams.is_empty()
            && let Some(head) = self.prefetched.streams.remove(name)
        {
            self.memtable.state.put_stream(name, head);
        }
        self.memtable.state.append(name, offset, writer)
    }

    fn get_record(&self, key: &StreamName) -> Option<RecordHead> {
        match self.memtable.record(key) {
            Some(known) => known,
            None => self.prefetched.records.get(key).cloned(),
        }
    }

    fn put_record(&mut self, key: &StreamName, head: Option<RecordHead>) {
        if self.older.is_some() || head.is_some() {
            self.memtable.put_record(key, head);
        } else {
            // There is no older value to hide.
            self.memtable.record_keys.remove(key);
            self.memtable.state.put_record(key, head);
        }
    }

    fn get_tag(&self, tag: &Tag) -> Option<Offset> {
        let prefetched = || self.prefetched.tags.get(tag).copied();
        self.memtable.state.get_tag(tag).or_else(prefetched)
    }

    fn put_tag(&mut self, tag: &Tag, last: Offset) {
        self.memtable.state.put_tag(tag, last);
    }

    /// Finds no key of a replica on disk, whose digest the caller should compute outside of the lock: see
    /// [`recent_key`](Self::recent_key).
    fn get_key(&self, key: &IdempotencyKey) -> Option<KeyHead> {
        self.older.is_none().then(|| self.memtable.state.get_key(key))?
    }

    fn put_key(&mut self, key: Arc<IdempotencyKey>, head: KeyHead) {
        assert!(self.older.is_none(), "a replica on disk prefetches the keys of each entry");
        self.key_expiry.add(&self.memtable.state, &key, &head);
        self.memtable.state.put_key(key, head);
    }

    fn get_entry_key(&self, place: usize, key: &IdempotencyKey) -> Option<KeyHead> {
        match self.prefetched.keys.get(place) {
            Some(Some(key)) => self.memtable.keys.get(key.digest).or(key.head),
            _ => self.get_key(key),
        }
    }

    fn put_entry_key(&mut self, place: usize, key: &IdempotencyKey, head: KeyHead) {
        match self.prefetched.keys.get(place) {
            Some(Some(key)) => self.memtable.keys.insert(key.digest, head),
            _ => self.put_key(Arc::new(key.clone()), head),
        }
    }

    fn expire_keys(&mut self, time_ms: u64) {
        self.key_expiry.expire(&mut self.memtable.state, time_ms);
    }
}
