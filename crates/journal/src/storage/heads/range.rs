//! Reads records in the order of their keys, from all layers of the heads.

use catga_engine::{RecordHead, State};
use catga_vocabulary::StreamName;

use super::format::{RECORD, decode_record, key};
use super::{Heads, Memtable, OlderLayers};
use crate::RecordPage;
use crate::storage::index::Index;
use crate::storage::segment::SegmentError;

/// Builds a page of records by merging the layers, newest first.
pub(crate) struct RecordRange<'a> {
    prefix: &'a str,
    from: StreamName,
    limit: usize,
    /// The changes of the layers that were read, newest layer first. `None` is a deletion.
    changes: Vec<(StreamName, Option<RecordHead>)>,
    /// The lowest key that a layer has left unread. The page ends before it.
    unread: Option<StreamName>,
    older: Option<OlderLayers>,
}

impl Heads {
    /// Begins a page with the active memtable. The caller reads the other layers without the lock.
    pub(crate) fn range<'a>(&self, prefix: &'a str, from: &str, limit: usize) -> RecordRange<'a> {
        let mut range = RecordRange {
            prefix,
            from: StreamName::from_stored(from.max(prefix)),
            limit: limit.max(1),
            changes: Vec::new(),
            unread: None,
            older: self.older.clone(),
        };
        range.add_memtable(&self.memtable);
        range
    }
}

impl RecordRange<'_> {
    pub(crate) fn read(mut self) -> Result<RecordPage, SegmentError> {
        if let Some(older) = self.older.take() {
            older.newest_first().for_each(|memtable| self.add_memtable(memtable));
            self.add_index(&older.index)?;
            // The sort is stable, so the newest of equal keys comes first.
            self.changes.sort_by(|(one, _), (other, _)| one.cmp(other));
            self.changes.dedup_by(|older, newest| older.0 == newest.0);
        }
        let live = self.changes.iter().filter(|(_, head)| head.is_some()).count();
        let mut records = Vec::with_capacity(live.min(self.limit));
        let mut next = self.unread;
        for (key, head) in self.changes {
            match head {
                _ if next.as_ref().is_some_and(|next| key >= *next) => break,
                Some(_) if records.len() == self.limit => next = Some(key),
                Some(head) => records.push((key, head)),
                None => {}
            }
        }
        Ok(RecordPage { records, next: next.map(|key| key.as_str().to_owned()) })
    }

    fn add_memtable(&mut self, memtable: &Memtable) {
        let keys = memtable.record_keys.range(&self.from..);
        let prefix = self.prefix;
        let mut keys = keys.take_while(|key| key.as_str().starts_with(prefix));
        for key in keys.by_ref().take(self.limit) {
            self.changes.push((key.clone(), memtable.state.get_record(key)));
        }
        self.end_before(keys.next().cloned());
    }

    fn add_index(&mut self, index: &Index) -> Result<(), SegmentError> {
        let name = |key: &[u8]| match str::from_utf8(&key[1..]) {
            Ok(name) => Ok(StreamName::from_stored(name)),
            Err(_) => Err(index.foreign("invalid record key")),
        };
        let prefix = key(RECORD, self.prefix);
        let from = key(RECORD, self.from.as_str());
        for range in index.ranges(&prefix, &from, self.limit)? {
            for (key, value) in range.changes {
                let head = value.map(|value| decode_record(index, value)).transpose()?;
                self.changes.push((name(&key)?, head));
            }
            self.end_before(range.unread.as_deref().map(name).transpose()?);
        }
        Ok(())
    }

    fn end_before(&mut self, unread: Option<StreamName>) {
        self.unread = self.unread.take().into_iter().chain(unread).min();
    }
}
