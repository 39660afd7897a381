use std::sync::atomic::{AtomicIsize, Ordering};

use tokio::sync::Notify;

/// The leader's estimate of the number of sends between two censuses. It overcounts sends that were replaced, removed
/// or not committed, and misses sends that were in flight during the last census.
#[derive(Debug, Default)]
pub(crate) struct SendCount {
    count: AtomicIsize,
    limit_reached: Notify,
}

impl SendCount {
    pub(crate) fn get(&self) -> usize {
        usize::try_from(self.count.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// True if `new` sends stay within `limit`. Asks for a census otherwise.
    pub(crate) fn has_room(&self, new: usize, limit: usize) -> bool {
        let has_room = new == 0 || self.get() + new <= limit;
        if !has_room {
            self.limit_reached.notify_one();
        }
        has_room
    }

    pub(crate) fn add(&self, change: isize) {
        let add = |count: isize| Some((count + change).max(0));
        let _ = self.count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// Adopts the result of a census that began at `estimate`, and keeps the changes since then.
    pub(crate) fn correct(&self, estimate: usize, counted: usize) {
        self.add(counted.cast_signed() - estimate.cast_signed());
    }

    pub(crate) async fn limit_reached(&self) {
        self.limit_reached.notified().await;
    }
}
