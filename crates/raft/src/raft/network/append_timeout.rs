use std::time::Duration;

use crate::raft::election::SYNC_WAIT_MAX;

/// How long one follower may take to sync entries before they are sent again. It follows the speed of that disk:
/// with a shorter limit, a busy leader would never get an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppendTimeout {
    min: Duration,
    current: Duration,
}

impl AppendTimeout {
    pub(super) fn new(min: Duration) -> Self {
        Self { min, current: min }
    }

    pub(super) fn get(self) -> Duration {
        self.current
    }

    pub(super) fn expired(&mut self) {
        self.current = self.current.saturating_mul(2).min(SYNC_WAIT_MAX).max(self.min);
    }

    /// Notes an answer that came after `time`.
    pub(super) fn answered(&mut self, time: Duration) {
        if time.saturating_mul(8) < self.current {
            self.current = (self.current / 2).max(self.min);
        }
    }
}
