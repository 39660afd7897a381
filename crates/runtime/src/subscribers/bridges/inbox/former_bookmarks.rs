//! Remembers an inbox's earlier positions (*bookmarks*) in a partition, in case it has to return to one of them.
//!
//! Suppose that an inbox has read up to offset 100, and is then started with the address of the wrong brokers. Their
//! partition has different messages, so the inbox gives up its bookmark at 100. Once the address is corrected, the
//! inbox must return to that *former bookmark*, or the first 100 messages would take effect again.

use std::cmp::Reverse;

use catga_broker::Bookmark;

use super::partition_record::PartitionRecord;

/// At most this many former bookmarks are kept for one partition. The number is small, since the effect of each message
/// writes all of them.
const BOOKMARKS_MAX: usize = 4;

/// The former bookmarks of one partition, the oldest first.
#[derive(Debug, Default)]
pub(super) struct FormerBookmarks(Vec<Bookmark>);

impl FormerBookmarks {
    pub(super) fn from_stored(record: &PartitionRecord) -> Self {
        let pairs = record.former_offsets.iter().zip(&record.former_proofs);
        Self(pairs.map(|(&offset, &proof)| Bookmark { offset, proof }).collect())
    }

    /// A record with these former bookmarks, and defaults in all other fields.
    pub(super) fn to_stored(&self) -> PartitionRecord {
        let pairs = self.0.iter().map(|bookmark| (bookmark.offset, bookmark.proof));
        let (former_offsets, former_proofs) = pairs.unzip();
        PartitionRecord { former_offsets, former_proofs, ..PartitionRecord::default() }
    }

    /// Adds `bookmark` as the newest, and forgets the oldest one if there are too many. A bookmark that is not
    /// [proven](is_proven) is left out, since the adapter could never tell whether a partition matches it.
    pub(super) fn keep(&mut self, bookmark: Bookmark) {
        if !is_proven(bookmark) {
            return;
        }

        self.remove(bookmark);
        self.0.push(bookmark);
        let surplus = self.0.len().saturating_sub(BOOKMARKS_MAX);
        self.0 = self.0.split_off(surplus);
    }

    pub(super) fn remove(&mut self, bookmark: Bookmark) {
        self.0.retain(|kept| *kept != bookmark);
    }

    /// The former bookmarks at or after `offset`, the highest offset first.
    pub(super) fn at_or_after(&self, offset: u64) -> Vec<Bookmark> {
        let mut found: Vec<_> =
            self.0.iter().copied().filter(|bookmark| bookmark.offset >= offset).collect();
        found.sort_by_key(|bookmark| Reverse(bookmark.offset));
        found
    }
}

/// True if an adapter can check `bookmark` against a partition. That needs a message before the bookmark, and a
/// *proof*: a number by which the adapter recognizes that message.
pub(super) fn is_proven(bookmark: Bookmark) -> bool {
    bookmark.offset > 0 && bookmark.proof != 0
}
