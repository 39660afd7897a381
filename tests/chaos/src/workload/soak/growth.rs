//! Decides whether a resource levels off, apart from what each order is known to leave.
//!
//! The first fifth of the orders warms up. The lowest sample of the next tenth is compared with that of the last tenth:
//! memtables, merges and pending compactions come and go, but a leak raises the floor.

use std::fmt;

use serde::Serialize;

use super::Load;
use super::sample::{Resource, Sample};

const MIB: u64 = 1 << 20;

/// The heap that a key of the journal's index takes. Its filter has 10 bits for the key. A block of 16 KiB has about
/// 200 keys of a soak, and the first of them stays in memory with its position, in less than 50 bytes.
const KEY_HEAP_BYTES: f64 = 10.0 / 8.0 + 50.0 / 200.0;

/// The heap that each order may take beyond its keys.
const HEAP_ALLOWANCE: u64 = 16;

/// The least allowance of the heap, since floors differ by megabytes even without a leak. It is not added to
/// [`HEAP_ALLOWANCE`], which is more in a full soak: at least 1.2 million orders lie between its compared samples.
const HEAP_ALLOWANCE_MIN: u64 = 16 * MIB;

/// How much a resource may grow.
#[derive(Clone, Copy)]
struct Bound {
    /// What an ended and forgotten order leaves. `docs/guide/retention.md#compaction` gives the reasons.
    per_order: f64,
    /// For what has a limit and may not have reached it at the earlier sample, and for chance.
    allowance: u64,
}

impl Bound {
    /// The bound for two samples that are `orders` apart.
    fn of(resource: Resource, load: Load, segment_bytes: u64, orders: u32) -> Self {
        let keys = match load {
            // The head of the ticket, the mark up to which it is forgotten, and the idempotency key.
            Load::Orders => 3.0,
            // A head and a mark, for the ticket and for the saga. The idempotency key is in the name of the saga.
            Load::Sagas => 4.0,
        };
        let heap_allowance = HEAP_ALLOWANCE_MIN.max(HEAP_ALLOWANCE * u64::from(orders));
        let (per_order, allowance) = match resource {
            Resource::HeapBytes => (keys * KEY_HEAP_BYTES, heap_allowance),
            // The heap, and what the allocator keeps of its peaks.
            Resource::MemoryBytes => (32.0, 16 * MIB),
            Resource::Threads => (0.0, 8),
            // Up to 64 segments stay open, and customers move between the nodes.
            Resource::Descriptors => (0.0, 96),
            // Only small segments are merged, so the size of an order before its compaction counts: less than 4 KiB.
            // The three kinds of summary each add a file for 65,536 events, of which an order has fewer than 16.
            Resource::HistoryFiles => (4096.0 / segment_bytes as f64 + 3.0 * 16.0 / 65_536.0, 16),
            Resource::OtherFiles => (0.0, 16),
            // At most 700 bytes stay, and no segment is rewritten to free less than a fifth.
            Resource::HistoryBytes => (875.0, 16 * segment_bytes),
            // The keys, which are on disk twice while their tables are merged.
            Resource::IndexBytes => (640.0, 2 * MIB),
            // Both checkpoints have the ids of the sessions.
            Resource::OtherBytes => (0.0, 12 * MIB + 4 * segment_bytes),
        };
        Self { per_order, allowance }
    }
}

/// How one resource of one node has grown between the third and the last tenth of a soak.
#[derive(Clone, Debug, Serialize)]
pub struct Growth {
    node: String,
    resource: &'static str,
    /// The lowest samples of both tenths.
    earlier: u64,
    later: u64,
    /// The most that `later` may be.
    allowed: u64,
    /// The orders between both samples.
    orders: u32,
    per_order: f64,
    /// It includes the whole allowance, so it shows how large a leak this soak may have missed.
    allowed_per_order: f64,
}

impl Growth {
    /// The heading of a table whose rows are growths.
    pub const HEADING: &str =
        "node  resource           earlier        later      allowed  per order    allowed";

    /// Judges `samples`, which have ascending orders and must not be empty.
    pub(super) fn of(
        node: &str,
        resource: Resource,
        samples: &[Sample],
        load: Load,
        segment_bytes: u64,
    ) -> Self {
        let used = |sample: &Sample| sample.used[resource as usize];
        let known = Bound::of(resource, load, segment_bytes, 0).per_order;
        let excess = |sample: &Sample| used(sample) as f64 - known * f64::from(sample.orders);
        let [earlier, later] = [2, 9].map(|number| {
            let samples = tenth(samples, number).iter();
            let lowest = samples.min_by(|one, other| excess(one).total_cmp(&excess(other)));
            lowest.expect("each tenth has a sample")
        });
        let orders = (later.orders - earlier.orders).max(1);
        let bound = Bound::of(resource, load, segment_bytes, orders);
        let allowed_growth = bound.allowance + (bound.per_order * f64::from(orders)) as u64;
        Self {
            node: node.to_owned(),
            resource: resource.name(),
            earlier: used(earlier),
            later: used(later),
            allowed: used(earlier) + allowed_growth,
            orders,
            per_order: (used(later) as f64 - used(earlier) as f64) / f64::from(orders),
            allowed_per_order: allowed_growth as f64 / f64::from(orders),
        }
    }

    /// Returns true if the resource has grown by no more than its bound.
    pub fn is_allowed(&self) -> bool {
        self.later <= self.allowed
    }
}

/// The samples within a tenth of all orders, counted from zero. If a short soak has none there, it is the next sample.
fn tenth(samples: &[Sample], number: u64) -> &[Sample] {
    let all = u64::from(samples.last().expect("a soak has samples").orders);
    let start = samples.partition_point(|sample| u64::from(sample.orders) < all * number / 10);
    let end = samples.partition_point(|sample| u64::from(sample.orders) <= all * (number + 1) / 10);
    &samples[start..end.max(start + 1)]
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

    /// Judges a full soak, in which `used` gives the amount after a number of orders.
    fn growth(load: Load, resource: Resource, used: impl Fn(u64) -> u64) -> Growth {
        let sample = |orders: u32| Sample { orders, used: [used(orders.into()); _] };
        let samples: Vec<_> = (0..=load.full_count()).step_by(1000).map(sample).collect();
        Growth::of("node1", resource, &samples, load, 8 * MIB)
    }

    fn is_allowed(resource: Resource, used: impl Fn(u64) -> u64) -> bool {
        growth(Load::Orders, resource, used).is_allowed()
    }

    #[test]
    fn warming_up_and_growing_peaks_are_no_leak() {
        assert!(is_allowed(Resource::Threads, |orders| orders.min(1_000_000)));
        assert!(is_allowed(Resource::OtherFiles, |orders| 30 + orders % 5000 * orders));
    }

    #[test]
    fn a_rising_floor_is_a_leak_whatever_the_peaks() {
        assert!(!is_allowed(Resource::Descriptors, |orders| orders / 10_000));
        assert!(!is_allowed(Resource::Threads, |orders| orders / 200_000 + orders % 5000));
        assert!(!is_allowed(Resource::MemoryBytes, |orders| orders * 50));
    }

    #[test]
    fn the_history_may_grow_by_its_remainder_and_no_more() {
        let history = |bytes: u64| move |orders: u64| orders * bytes + orders % 5000 * 10_000;
        assert!(is_allowed(Resource::HistoryBytes, history(875)));
        assert!(!is_allowed(Resource::HistoryBytes, history(950)));
    }

    #[test]
    fn a_leak_of_50_bytes_an_order_fails_a_full_soak() {
        for load in [Load::Orders, Load::Sagas] {
            // Memtables of up to 50 MB come and go.
            let heap = |leak: u64| move |orders: u64| orders * (4 + leak) + orders % 50_000 * 1000;
            assert!(growth(load, Resource::HeapBytes, heap(0)).is_allowed());
            assert!(!growth(load, Resource::HeapBytes, heap(50)).is_allowed());
        }
    }

    #[test]
    fn a_full_soak_allows_16_bytes_beyond_the_documented_heap() {
        for (load, documented) in [(Load::Orders, 4.5), (Load::Sagas, 6.0)] {
            // The heap is lowest in the middle, so the compared samples are as close as they can be.
            let middle = u64::from(load.full_count()) / 2;
            let heap = growth(load, Resource::HeapBytes, |orders| orders.abs_diff(middle) * 100);
            assert_eq!(heap.orders, load.full_count() / 10 * 6);
            assert!(heap.allowed_per_order <= documented + 16.0, "{heap}");
        }
    }
}
