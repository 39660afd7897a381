//! The bookmarks that an inbox has left without reading on from them. If the address of the brokers was wrong, their
//! partition comes back, and the messages before them must not take effect again.

use std::cmp::Reverse;

use catga_broker::Bookmark;
use catga_core::sorted::sort_by_key;

/// Each message writes them again, so they are few.
const BOOKMARKS_MAX: usize = 4;

/// The former bookmarks of one partition, the oldest first.
#[derive(Debug, Default)]
pub(super) struct FormerBookmarks(Vec<Bookmark>);

impl FormerBookmarks {
    pub(super) fn from_stored(offsets: Vec<u64>, proofs: Vec<u64>) -> Self {
        let pairs = offsets.into_iter().zip(proofs);
        Self(pairs.map(|(offset, proof)| Bookmark { offset, proof }).collect())
    }

    /// The offsets and the proofs.
    pub(super) fn to_stored(&self) -> (Vec<u64>, Vec<u64>) {
        self.0.iter().map(|bookmark| (bookmark.offset, bookmark.proof)).unzip()
    }

    /// Adds `bookmark` if it can be recognized, and forgets the oldest one if there are too many.
    pub(super) fn keep(&mut self, bookmark: Bookmark) {
        if is_proven(bookmark) {
            self.remove(bookmark);
            self.0.push(bookmark);
            self.0.drain(..self.0.len().saturating_sub(BOOKMARKS_MAX));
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
