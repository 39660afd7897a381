//! Finds some events of a large effect without a look at the others.

use std::ops::Range;

use catga_vocabulary::Offset;

use super::partition::partition_point;
use crate::EventScan;

/// An effect with fewer events is cheap to read as a whole.
pub(crate) const WIDE_EVENTS: usize = 64;

/// The places of the events in one effect, ordered by stream. `name` returns the stream at a place.
#[derive(Debug)]
pub(crate) struct ByStream(Vec<u32>);

impl ByStream {
    pub(crate) fn new<'n, N: Ord + ?Sized + 'n>(
        count: usize,
        name: impl Fn(usize) -> &'n N,
    ) -> Self {
        let mut places: Vec<_> = (0..count as u32).collect();
        places.sort_by_key(|place| name(*place as usize));
        Self(places)
    }

    /// The places of the events of `stream`, in order.
    pub(crate) fn of<'n, N: Ord + ?Sized + 'n>(
        &self,
        stream: &N,
        name: impl Fn(usize) -> &'n N,
    ) -> &[u32] {
        let from = &self.0[self.0.partition_point(|place| name(*place as usize) < stream)..];
        &from[..from.partition_point(|place| name(*place as usize) == stream)]
    }
}

/// Which of `count` events at `offset` are the next `limit` ones of `scan`, and its index afterwards if more are left.
/// `key` returns the index and the version of an event.
pub(crate) fn next_part(
    (scan, limit): (&EventScan, usize),
    offset: Offset,
    count: usize,
    key: impl Fn(usize) -> (u32, u64),
) -> (Range<usize>, Option<u32>) {
    if count < WIDE_EVENTS {
        return (0..count, None);
    }
    let low = partition_point(count, |place| scan.is_ahead(offset, key(place)) == scan.is_back);
    if scan.is_back {
        let start = low.saturating_sub(limit.max(1));
        (start..low, (start > 0).then(|| key(start).0))
    } else {
        let end = low.saturating_add(limit.max(1)).min(count);
        (low..end, (end < count).then(|| key(end).0))
    }
}
