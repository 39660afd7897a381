//! Token buckets, each stored as the time at which it is full again (the generic cell rate algorithm).

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use catga_runtime::Node;
use parking_lot::{Mutex, MutexGuard};

use super::Rate;

const BUCKETS_MAX: usize = 100_000;

/// The minimum time between sweeps for full buckets. Each sweep scans the whole table.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// A rate, and the id that separates its buckets from those of other limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    id: u32,
    rate: Rate,
}

/// The rate that is exceeded, and the time until it admits a request.
pub(super) type RateExceeded = (Rate, Duration);

pub(super) struct Buckets<K>(Mutex<Table<K>>);

struct Table<K> {
    /// By limit and key; a missing bucket is full. Once the table is full, new keys share the bucket `None`.
    full_at: HashMap<(u32, Option<K>), Duration>,
    swept_at: Duration,
}

impl Limit {
    pub(super) fn new(id: u32, rate: Rate) -> Self {
        Self { id, rate }
    }
}

impl<K> Default for Buckets<K> {
    fn default() -> Self {
        Self(Mutex::new(Table { full_at: HashMap::new(), swept_at: Duration::ZERO }))
    }
}

impl<K: Clone + Eq + Hash + Send + 'static> Buckets<K> {
    /// Takes a token from the bucket of `key` in each limit, or in none.
    pub(super) fn take(
        &self,
        limits: &[Limit],
        key: &K,
        now: Duration,
    ) -> Result<(), RateExceeded> {
        let mut table = self.lock(now);
        let refused =
            limits.iter().filter_map(|limit| table.full_after_one_more(limit, key, now).err());
        if let Some(exhausted) = refused.max_by_key(|(_, wait)| *wait) {
            return Err(exhausted);
        }
        for limit in limits {
            let full_at = table.full_after_one_more(limit, key, now)?;
            let bucket = table.bucket(limit, key);
            table.full_at.insert(bucket, full_at);
        }
        Ok(())
    }

    /// Returns the tokens that [`take`](Self::take) has taken.
    pub(super) fn give_back(&self, limits: &[Limit], key: &K) {
        let mut table = self.0.lock();
        for limit in limits {
            let bucket = table.bucket(limit, key);
            if let Some(full_at) = table.full_at.get_mut(&bucket) {
                *full_at = full_at.saturating_sub(limit.rate.interval());
            }
        }
    }

    /// Takes a token from the empty bucket of `key`, which then stays empty for longer.
    pub(super) fn overdraw(&self, limit: &Limit, key: &K) {
        let mut table = self.0.lock();
        let bucket = table.bucket(limit, key);
        table.full_at.entry(bucket).and_modify(|full_at| *full_at += limit.rate.interval());
    }

    /// Checks that the bucket of `key` has a token.
    pub(super) fn check(&self, limit: &Limit, key: &K, now: Duration) -> Result<(), RateExceeded> {
        self.lock(now).full_after_one_more(limit, key, now).map(drop)
    }

    pub(super) fn report_to(self: &Arc<Self>, node: &Node, what: &'static str) {
        let buckets = Arc::downgrade(self);
        let host = Arc::clone(node.host());
        node.register_table(what, move || {
            let count = buckets.upgrade()?.lock(host.now()).full_at.len();
            Some((count.min(BUCKETS_MAX), BUCKETS_MAX))
        });
    }

    /// Locks the table, and removes full buckets if a sweep is due.
    fn lock(&self, now: Duration) -> MutexGuard<'_, Table<K>> {
        let mut table = self.0.lock();
        if now.saturating_sub(table.swept_at) >= SWEEP_INTERVAL {
            table.swept_at = now;
            table.full_at.retain(|_, full_at| *full_at > now);
            let room = 2 * table.full_at.len();
            table.full_at.shrink_to(room);
        }
        table
    }
}

impl<K: Clone + Eq + Hash> Table<K> {
    fn bucket(&self, limit: &Limit, key: &K) -> (u32, Option<K>) {
        let own = (limit.id, Some(key.clone()));
        if self.full_at.len() < BUCKETS_MAX || self.full_at.contains_key(&own) {
            own
        } else {
            (limit.id, None)
        }
    }

    /// When the bucket would be full again after one more request.
    fn full_after_one_more(
        &self,
        limit: &Limit,
        key: &K,
        now: Duration,
    ) -> Result<Duration, RateExceeded> {
        let rate = limit.rate;
        let interval = limit.rate.interval();
        let full_at = self.full_at.get(&self.bucket(limit, key)).map_or(now, |at| now.max(*at));
        match (full_at + interval - now).saturating_sub(rate.refill_time()) {
            Duration::ZERO => Ok(full_at + interval),
            wait => Err((rate, wait)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_default_admits_200_at_once_and_then_100_in_a_second() {
        let buckets = Buckets::default();
        let limits = [Limit::new(0, Rate::default())];
        let admitted =
            |at: Duration| (0..300).filter(|_| buckets.take(&limits, &1, at).is_ok()).count();
        assert_eq!(admitted(Duration::ZERO), 200);
        assert_eq!(buckets.take(&limits, &1, 3 * MS), Err((Rate::default(), 7 * MS)));
        assert_eq!((1..=1000).map(|ms| admitted(ms * MS)).sum::<usize>(), 100);
        assert_eq!(admitted(60_000 * MS), 200, "a pause saves no more than the burst");
    }

    #[test]
    fn a_rejected_request_counts_against_no_limit() {
        let limits = [Limit::new(0, Rate::per_hour(2)), Limit::new(1, Rate::per_hour(1))];
        let buckets = Buckets::default();
        let admitted = |limits| (0..5).filter(|_| buckets.take(limits, &1, MS).is_ok()).count();
        assert_eq!((admitted(&limits), admitted(&limits[..1])), (1, 1));
    }

    #[test]
    fn keys_beyond_the_bound_share_a_bucket_until_others_are_full_again() {
        let buckets = Buckets::default();
        let limits = [Limit::new(0, Rate::per_second(2))];
        let admitted = (0..BUCKETS_MAX + 10).filter(|key| buckets.take(&limits, key, MS).is_ok());
        assert_eq!(admitted.count(), BUCKETS_MAX + 2);
        assert_eq!(buckets.take(&limits, &0, MS), Ok(()), "an earlier key keeps its bucket");
        assert_eq!(buckets.lock(MS).full_at.len(), BUCKETS_MAX + 1);
        assert_eq!(buckets.lock(1001 * MS).full_at.capacity(), 0);
    }
}
