use std::collections::BTreeSet;

use catga_engine::{MemoryState, RecordHead, State};
use catga_vocabulary::{Offset, StreamName};

use super::format::{
    FORGOTTEN_UPTO, RECORD, STREAM, TAG, encode_key, encode_record, encode_stream, key,
};
use super::recent_keys::RecentKeys;
use crate::KeptFrom;
use crate::failpoints::Failpoint;
use crate::storage::index::Changes;

/// The heads that changed since a checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Memtable {
    pub(crate) state: MemoryState,
    /// The idempotency keys of a replica on disk. Those of a replica in memory are in `state`, for its snapshots.
    pub(crate) keys: RecentKeys,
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
        let empty = Self::above(self.forgotten_upto);
        std::mem::replace(self, empty)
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
        if let Some((_, kept)) =
            head.as_ref().and_then(|head| KeptFrom::of_record(key, &head.value))
        {
            self.forgotten_upto = self.forgotten_upto.max(kept.offset);
        }
        // An insert into `record_keys` costs more than this lookup, and a saga writes its record for each step.
        if self.state.get_record(key).is_none() {
            self.record_keys.insert(key.clone());
        }
        self.state.put_record(key, head);
    }

    /// The newest change of each key in the memtables of a replica on disk, which are oldest first.
    pub(crate) fn merge(layers: &[&Self]) -> Changes {
        let count = layers.iter().map(|layer| layer.state.head_count() + layer.keys.len()).sum();
        let mut changes = Changes::for_heads(count);
        layers.iter().rev().for_each(|layer| layer.add_changes(&mut changes));
        changes
    }

    fn add_changes(&self, changes: &mut Changes) {
        for (name, head) in self.state.streams() {
            changes.push(&key(STREAM, name), Some(encode_stream(head).as_flattened()));
        }
        for name in &self.record_keys {
            let is_lost =
                Failpoint::AgendaNotInSnapshot.is_active() && name.category() == "catga.agenda";
            let head = if is_lost { None } else { self.state.get_record(name) };
            changes.push(&key(RECORD, name.as_str()), head.as_ref().map(encode_record).as_deref());
        }
        for (tag, last) in self.state.tags() {
            changes.push(&key(TAG, tag), Some(&last.0.to_le_bytes()));
        }
        for (digest, head) in self.keys.iter() {
            changes.push(&digest.key(), Some(encode_key(head).as_flattened()));
        }
        if self.forgotten_upto > Offset::ZERO {
            changes.push(FORGOTTEN_UPTO, Some(&self.forgotten_upto.0.to_le_bytes()));
        }
    }
}
