//! Decides whether a resource levels off, apart from what each order is known to leave.
//!
//! The first quarter of the samples warms up. The lowest sample of the last quarter is compared with that of the second:
//! buffers, merges and pending compactions come and go, but a leak raises the floor.

use std::fmt;

use serde::Serialize;

use super::sample::{Resource, Sample};

const MIB: u64 = 1 << 20;

/// How much a resource may grow.
#[derive(Clone, Copy)]
struct Bound {
    /// What an ended and forgotten order leaves. `docs/reference/retention-rules.md` gives the reasons.
    per_order: f64,
    /// What has a limit, and may not have reached it in the second quarter.
    once: u64,
}

impl Bound {
    fn of(resource: Resource, segment_bytes: u64) -> Self {
        let (per_order, once) = match resource {
            // The filters of the index; once the ids of the sessions, and caches.
            Resource::HeapBytes => (32.0, 4 * MIB + 2 * segment_bytes),
            // The heap, and what the allocator keeps of its peaks.
            Resource::MemoryBytes => (32.0, 16 * MIB),
            Resource::Threads => (0.0, 8),
            // Up to 64 segments stay open, and customers move between the nodes.
            Resource::Descriptors => (0.0, 96),
            // Only small segments are merged, so the size of an order before its compaction counts.
            Resource::HistoryFiles => (16_384.0 / segment_bytes as f64, 16),
            Resource::OtherFiles => (0.0, 16),
            // At most 4,200 bytes stay, and no segment is rewritten to free less than a fifth.
            Resource::HistoryBytes => (5250.0, 16 * segment_bytes),
            // Once the keys that have not expired yet.
            Resource::IndexBytes => (640.0, 2 * MIB),
            // Both checkpoints have the ids of the sessions.
            Resource::OtherBytes => (0.0, 12 * MIB + 4 * segment_bytes),
        };
        Self { per_order, once }
    }
}

/// How one resource of one node has grown between the second and the last quarter of a soak.
#[derive(Clone, Debug, Serialize)]
pub struct Growth {
    node: String,
    resource: &'static str,
    /// The lowest samples of both quarters.
    earlier: u64,
    later: u64,
    /// The most that `later` may be.
    allowed: u64,
    /// The orders between both samples.
    orders: u32,
    per_order: f64,
    allowed_per_order: f64,
}

impl Growth {
    /// The heading of a table whose rows are growths.
    pub const HEADING: &str =
        "node  resource           earlier        later      allowed  per order    allowed";

    /// Judges at least four `samples` with ascending orders.
    pub(super) fn of(
        node: &str,
        resource: Resource,
        samples: &[Sample],
        segment_bytes: u64,
    ) -> Self {
        let bound = Bound::of(resource, segment_bytes);
        let used = |sample: &Sample| sample.used[resource as usize];
        let excess = |it: &Sample| used(it) as f64 - bound.per_order * f64::from(it.orders);
        let [earlier, later] = [1, 3].map(|quarter| {
            let quarter = &samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4];
            let lowest = quarter.iter().min_by(|one, other| excess(one).total_cmp(&excess(other)));
            lowest.expect("each quarter has a sample")
        });
        let orders = later.orders - earlier.orders;
        Self {
            node: node.to_owned(),
            resource: resource.name(),
            earlier: used(earlier),
            later: used(later),
            allowed: used(earlier) + bound.once + (bound.per_order * f64::from(orders)) as u64,
            orders,
            per_order: (used(later) as f64 - used(earlier) as f64) / f64::from(orders),
            allowed_per_order: bound.per_order,
        }
    }

    /// Returns true if the resource has grown by no more than its bound.
    pub fn is_allowed(&self) -> bool {
        self.later <= self.allowed
    }
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, resource, earlier, later, allowed, per_order, allowed_per_order, .. } =
            self;
        let verdict = if self.is_allowed() { "ok" } else { "LEAKS" };
        write!(
            f,
            "{node} {resource:<13} {earlier:>12} {later:>12} {allowed:>12} {per_order:>10.3} \
             {allowed_per_order:>10.3}  {verdict}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges 100,000 orders, after each of which `used` gives the amount.
    fn growth(resource: Resource, used: impl Fn(u64) -> u64) -> Growth {
        let sample = |orders: u32| Sample { orders, used: [used(orders.into()); _] };
        let samples: Vec<_> = (0..100_000).step_by(100).map(sample).collect();
        Growth::of("node1", resource, &samples, MIB)
    }

    #[test]
    fn warming_up_and_growing_peaks_are_no_leak() {
        assert!(growth(Resource::Threads, |orders| orders.min(25_000)).is_allowed());
        assert!(growth(Resource::OtherFiles, |orders| 30 + orders % 5000 * orders).is_allowed());
    }

    #[test]
    fn a_rising_floor_is_a_leak_whatever_the_peaks() {
        assert!(!growth(Resource::Descriptors, |orders| orders / 100).is_allowed());
        assert!(!growth(Resource::Threads, |orders| orders / 2000 + orders % 5000).is_allowed());
        assert!(!growth(Resource::MemoryBytes, |orders| orders * 400).is_allowed());
    }

    #[test]
    fn the_history_may_grow_by_its_remainder_and_no_more() {
        let history = |bytes| growth(Resource::HistoryBytes, |it| it * bytes + it % 5000 * 10_000);
        let remainder = Bound::of(Resource::HistoryBytes, MIB).per_order as u64;
        assert!(history(remainder).is_allowed());
        assert_eq!(history(3000).per_order as u64, 3000);
        assert!(!history(remainder + remainder / 10).is_allowed());
    }
}
