//! The bookmarks that an inbox has left without reading on from them. If the address of the brokers was wrong, their
//! partition comes back, and the messages before them must not take effect again.

use std::cmp::Reverse;

use catga_broker::Bookmark;
use catga_core::sorted::sort_by_key;

use super::partition_record::PartitionRecord;

/// Each message writes them again, so they are few.
const BOOKMARKS_MAX: usize = 4;

/// The former bookmarks of one partition, the oldest first.
#[derive(Debug, Default)]
pub(super) struct FormerBookmarks(Vec<Bookmark>);

impl FormerBookmarks {
    pub(super) fn from_stored(record: &PartitionRecord) -> Self {
        let pairs = record.former_offsets.iter().zip(&record.former_proofs);
        Self(pairs.map(|(&offset, &proof)| Bookmark { offset, proof }).collect())
    }

    /// A record that has only them.
    pub(super) fn to_stored(&self) -> PartitionRecord {
        let (former_offsets, former_proofs) = self.0.iter().map(|it| (it.offset, it.proof)).unzip();
        PartitionRecord { former_offsets, former_proofs, ..PartitionRecord::default() }
    }

    /// Adds `bookmark` if it can be recognized, and forgets the oldest one if there are too many.
    pub(super) fn keep(&mut self, bookmark: Bookmark) {
        if is_proven(bookmark) {
            self.remove(bookmark);
            self.0.push(bookmark);
            self.0 = self.0.split_off(self.0.len().saturating_sub(BOOKMARKS_MAX));
        }
    }

    pub(super) fn remove(&mut self, bookmark: Bookmark) {
        self.0.retain(|kept| *kept != bookmark);
    }

    /// Those from `offset` on, the furthest first.
    pub(super) fn reaching(&self, offset: u64) -> Vec<Bookmark> {
        let mut found = Vec::from_iter(self.0.iter().copied().filter(|it| it.offset >= offset));
        sort_by_key(&mut found, |bookmark| Reverse(bookmark.offset));
        found
    }
}

/// True if a message lies before `bookmark`, and it has a proof of that.
pub(super) fn is_proven(bookmark: Bookmark) -> bool {
    bookmark.offset > 0 && bookmark.proof != 0
}
