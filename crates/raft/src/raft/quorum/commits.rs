//! Remembers what the cluster had committed a while ago, to notice a node that does not keep up for any reason.

use std::collections::VecDeque;
use std::time::Duration;

/// How long a node may take to apply a committed entry. A follower with syncs of 2 s needs up to half of it.
pub(super) const LAG_MAX: Duration = Duration::from_secs(10);

/// The commit indexes that the leader has confirmed within [`LAG_MAX`], oldest first, with their times.
#[derive(Debug, Default)]
pub(super) struct RecentCommits(VecDeque<(Duration, u64)>);

impl RecentCommits {
    pub(super) fn confirmed(&mut self, now: Duration, index: u64) {
        self.0.push_back((now, index));
    }

    /// Takes the newest index that has become overdue since the last call.
    pub(super) fn take_overdue(&mut self, now: Duration) -> Option<u64> {
        let count = self.0.partition_point(|(at, _)| now.saturating_sub(*at) >= LAG_MAX);
        self.0.drain(..count).next_back().map(|(_, index)| index)
    }
}
