//! Estimates the age of the oldest running attempt within one piece of background work, such as a subscriber.
//!
//! Attempts are so frequent that reading the clock or allocating for each would cost too much. Instead, a new attempt
//! only joins the current *group*, by incrementing a counter. The next health check *dates* that group with the current
//! time, and opens a new group. Ages are measured from that date, so they are too low by at most the time between two
//! checks.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

/// The running attempts, counted by group.
#[derive(Debug, Default)]
pub(super) struct Ages {
    /// The number of the group that new attempts join.
    group: u64,
    /// How many attempts of that group are running.
    undated: u32,
    /// The earlier groups that still have a running attempt. They are sorted by number, so the oldest comes first.
    dated: BTreeMap<u64, DatedGroup>,
}

/// The attempts that began between two health checks.
#[derive(Debug)]
struct DatedGroup {
    /// The time of the later check.
    date: Duration,
    running: u32,
}

impl Ages {
    /// Adds an attempt, and returns the number of its group.
    pub(super) fn add(&mut self) -> u64 {
        self.undated += 1;
        self.group
    }

    /// Removes an attempt of `group`. An earlier group ends with its last attempt.
    pub(super) fn remove(&mut self, group: u64) {
        if group == self.group {
            self.undated -= 1;
        } else if let Some(dated) = self.dated.remove(&group)
            && dated.running > 1
        {
            self.dated.insert(group, DatedGroup { running: dated.running - 1, ..dated });
        }
    }

    /// Dates the current group, and returns a lower bound for the age of the oldest attempt; zero if none is running.
    pub(super) fn oldest(&mut self, now: Duration) -> Duration {
        if self.undated > 0 {
            self.dated
                .insert(self.group, DatedGroup { date: now, running: take(&mut self.undated) });
            self.group += 1;
        }
        let oldest = self.dated.values().next();
        oldest.map_or(Duration::ZERO, |group| now.saturating_sub(group.date))
    }
}
