use std::collections::BTreeSet;

use bytes::Bytes;
use catga_core::{Offset, StreamName};
use catga_engine::{MemoryState, RecordHead, State};

use super::format::{
    FORGOTTEN_UPTO, RECORD, STREAM, TAG, encode_key, encode_record, encode_stream, hashed_key, key,
};
use crate::KeptFrom;
use crate::failpoints::Failpoint;
use crate::storage::index::KeyChange;

/// The heads that changed since a checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Memtable {
    pub(crate) state: MemoryState,
    /// The keys of the changed records, in order. A key that `state` lacks is a tombstone, which hides older values.
    pub(super) record_keys: BTreeSet<StreamName>,
    /// The greatest offset of all marks, also of those in older layers. No later effect has a forgotten event.
    pub(super) forgotten_upto: Offset,
}

impl Memtable {
    /// A memtable with all of `state`.
    pub(super) fn of(state: MemoryState) -> Self {
        let record_keys = state.records().map(|(key, _)| key.clone()).collect();
        let marks = state.records().filter_map(|(key, head)| KeptFrom::of_record(key, &head.value));
        let forgotten_upto = marks.map(|(_, kept)| kept.offset).max().unwrap_or_default();
        Self { state, record_keys, forgotten_upto }
    }

    /// An empty memtable above layers whose greatest mark is at `forgotten_upto`.
    pub(crate) fn above(forgotten_upto: Offset) -> Self {
        Self { forgotten_upto, ..Self::default() }
    }

    /// Replaces this memtable by an empty one with the same `forgotten_upto`, and returns the old one.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::above(self.forgotten_upto))
    }

    /// Looks up a record: not in this memtable, deleted, or its head.
    pub(super) fn record(&self, key: &StreamName) -> Option<Option<RecordHead>> {
        match self.state.get_record(key) {
            Some(head) => Some(Some(head)),
            None => self.record_keys.contains(key).then_some(None),
        }
    }

    /// Writes a record, or marks it as deleted.
    pub(crate) fn put_record(&mut self, key: &StreamName, head: Option<RecordHead>) {
        if let Some((_, kept)) = head.as_ref().and_then(|it| KeptFrom::of_record(key, &it.value)) {
            self.forgotten_upto = self.forgotten_upto.max(kept.offset);
        }
        // An insert into `record_keys` costs more than this lookup, and a saga writes its record for each step.
        if self.state.get_record(key).is_none() {
            self.record_keys.insert(key.clone());
        }
        self.state.put_record(key, head);
    }

    /// Merges memtables, oldest first, into a sorted batch with the newest change of each key.
    pub(crate) fn merge<'a>(layers: impl DoubleEndedIterator<Item = &'a Self>) -> Vec<KeyChange> {
        let mut changes: Vec<KeyChange> = layers.rev().flat_map(Self::changes).collect();
        // The sort is stable, so the newest of equal keys comes first.
        changes.sort_by(|(one, _), (other, _)| one.cmp(other));
        changes.dedup_by(|older, newest| older.0 == newest.0);
        changes
    }

    /// All changes, encoded for the index.
    pub(crate) fn changes(&self) -> impl Iterator<Item = KeyChange> + '_ {
        let streams = self
            .state
            .streams()
            .map(|(name, head)| (key(STREAM, name.as_str()), Some(encode_stream(head))));
        let records = self.record_keys.iter().map(|name| {
            let is_lost =
                Failpoint::AgendaNotInSnapshot.is_active() && name.category() == "catga.agenda";
            let head = self.state.get_record(name).filter(|_| !is_lost);
            (key(RECORD, name.as_str()), head.as_ref().map(encode_record))
        });
        let tags = self.state.tags().map(|(tag, last)| {
            (key(TAG, tag.as_str()), Some(Bytes::copy_from_slice(&last.0.to_le_bytes())))
        });
        let keys = self.state.keys().map(|(key, head)| (hashed_key(key), Some(encode_key(head))));
        let forgotten = (self.forgotten_upto > Offset::ZERO).then(|| {
            let value = Bytes::copy_from_slice(&self.forgotten_upto.0.to_le_bytes());
            (Bytes::from_static(FORGOTTEN_UPTO), Some(value))
        });
        streams.chain(records).chain(tags).chain(keys).chain(forgotten)
    }
}
