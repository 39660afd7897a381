//! Skips the index lookup for new streams. Ids mostly rise with time, so the name of a new stream sorts after all names
//! of its category in the index.

use catga_vocabulary::StreamName;

use super::format::{STREAM, key};
use crate::storage::index::Index;

/// The number of vain lookups after which the first range is examined. That reads a block of each table, so the
/// number doubles each time, and random ids cause few such reads.
const MISSES_MIN: u64 = 64;

/// Ranges of names in which one [`Index`] has no stream. They say nothing about any other value of the index.
#[derive(Clone, Debug, Default)]
pub(super) struct VacantRanges {
    /// The first name of each range, and the length of its category with the slash. A range ends with the category.
    ranges: Vec<(StreamName, usize)>,
    misses: u64,
}

impl VacantRanges {
    /// True if the index is known to lack the stream.
    pub(super) fn contains(&self, name: &StreamName) -> bool {
        self.ranges.iter().any(|(first, prefix_length)| {
            name >= first && name.as_str().starts_with(&first.as_str()[..*prefix_length])
        })
    }

    /// Notes that `index` lacks the stream, and now and then examines whether it lacks all later ones too.
    pub(super) fn note_miss(&mut self, index: &Index, name: &StreamName) {
        self.misses += 1;
        if self.misses < MISSES_MIN || !self.misses.is_power_of_two() {
            return;
        }
        let Some(slash) = name.as_str().find('/') else { return };
        let prefix = key(STREAM, &name.as_str()[..=slash]);
        // An error is not this entry's, which needs none of these blocks. The index has noted any corruption.
        let Ok(tables) = index.ranges(&prefix, &key(STREAM, name.as_str()), 0) else { return };
        if tables.iter().all(|table| table.unread.is_none()) {
            self.ranges.push((name.clone(), slash + 1));
        }
    }
}
