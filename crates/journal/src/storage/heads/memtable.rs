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
use crate::storage::numbers;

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
        let mut memtable = Self { state, ..Self::default() };
        for (key, head) in memtable.state.records() {
            memtable.record_keys.insert(key.clone());
            if let Some((_, kept)) = KeptFrom::of_record(key, &head.value) {
                memtable.forgotten_upto = memtable.forgotten_upto.max(kept.offset);
            }
        }
        memtable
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
    pub(crate) fn merge(layers: &[&Self]) -> Vec<KeyChange> {
        let mut changes = Vec::new();
        layers.iter().rev().for_each(|layer| layer.add_changes(&mut changes));
        // The sort is stable, so the newest of equal keys comes first.
        changes.sort_by(|(one, _), (other, _)| one.cmp(other));
        changes.dedup_by(|older, newest| older.0 == newest.0);
        changes
    }

    /// Adds the changes of this memtable, in any order.
    fn add_changes(&self, changes: &mut Vec<KeyChange>) {
        for (name, head) in self.state.streams() {
            changes.push((key(STREAM, name.as_str()), Some(encode_stream(head))));
        }
        for name in &self.record_keys {
            let is_lost =
                Failpoint::AgendaNotInSnapshot.is_active() && name.category() == "catga.agenda";
            let head = self.state.get_record(name).filter(|_| !is_lost);
            changes.push((key(RECORD, name.as_str()), head.as_ref().map(encode_record)));
        }
        for (tag, last) in self.state.tags() {
            changes.push((key(TAG, tag.as_str()), Some(numbers::encode(&[last.0]))));
        }
        for (key, head) in self.state.keys() {
            changes.push((hashed_key(key), Some(encode_key(head))));
        }
        if self.forgotten_upto > Offset::ZERO {
            let value = numbers::encode(&[self.forgotten_upto.0]);
            changes.push((Bytes::from_static(FORGOTTEN_UPTO), Some(value)));
        }
    }
}
