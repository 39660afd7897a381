//! Tells from the entries that are sent to a follower whether the log is under load.

use std::time::Duration;

use crate::raft::runtime::Now;

/// The log is under load for this long after entries of [`WEIGHT_MIN`] were sent within this time.
const WINDOW: Duration = Duration::from_millis(200);
const WEIGHT_MIN: usize = 50;

/// An entry weighs one, and one more for each such number of bytes: many callers make few, large entries.
const BYTES_PER_WEIGHT: usize = 4096;

/// A few large commands are no load.
const ENTRY_WEIGHT_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Load {
    /// The weight of the entries in the current window, and its end.
    weight: usize,
    window_end: Option<Now>,
    high_until: Option<Now>,
}

impl Load {
    pub(super) fn entry_sent(&mut self, bytes: usize, now: Now) {
        if self.window_end.is_none_or(|end| now >= end) {
            self.weight = 0;
            self.window_end = Some(now + WINDOW);
        }
        self.weight += (1 + bytes / BYTES_PER_WEIGHT).min(ENTRY_WEIGHT_MAX);
        if self.weight >= WEIGHT_MIN {
            self.high_until = Some(now + WINDOW);
            self.window_end = None;
        }
    }

    pub(super) fn is_high(&self, now: Now) -> bool {
        self.high_until.is_some_and(|until| now < until)
    }
}
