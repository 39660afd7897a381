//! Selects tables to merge because range reads spend too much time on them.
//!
//! No filter helps a range, so it is searched in each table. A feed of 50 authors thus reads 400 blocks from eight
//! tables, and 50 from one. The newest tables are merged once the searches that this would have saved have cost as much
//! as the merge. So a store that is mostly written keeps its [tiers](super::tiers), and one that is mostly read has few
//! tables.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::table::Table;
use super::tiers;

/// A merge handles about this many bytes in the time of one search.
const BYTES_PER_SEARCH: u64 = 512;

/// The oldest table of a merge has at most this many times the size of the others. Otherwise each small change would
/// rewrite a large store.
const SIZE_RATIO_MAX: u64 = 8;

/// The longest run of the newest `tables` whose merge is paid for.
pub(super) fn paid_group<'a>(tables: impl Iterator<Item = &'a Arc<Table>>) -> Option<Range<usize>> {
    let mut group = None;
    let mut bytes = 0;
    let mut footer_bytes = 0;
    let mut searches = 0;
    let mut most_searches = 0;
    for (number, table) in tables.enumerate() {
        let is_in_proportion = table.bytes <= bytes * SIZE_RATIO_MAX;
        let own_searches = table.searches.load(Ordering::Relaxed);
        bytes += table.bytes;
        footer_bytes += table.footer.len();
        searches += own_searches;
        most_searches = most_searches.max(own_searches);

        // The merged table would have been searched too.
        let is_paid = (searches - most_searches) * BYTES_PER_SEARCH >= bytes;
        if is_in_proportion && is_paid && tiers::fits_one_table(bytes, footer_bytes) {
            group = Some(0..number + 1);
        }
    }
    group
}

/// Lets the readers pay again, after a merge was impossible. Otherwise it would be tried without pause.
pub(super) fn forget(tables: &[Arc<Table>]) {
    for table in tables {
        table.searches.store(0, Ordering::Relaxed);
    }
}
