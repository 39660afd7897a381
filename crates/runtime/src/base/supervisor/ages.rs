//! Finds out how long the oldest running attempt of a piece of work has run.
//!
//! An attempt is too frequent to read the clock or to allocate for this. It only joins the current *group*, which is a
//! counter. The next check of the health gives that group the time of the check as its date, and opens a new group. So
//! an age is too low by at most the time between two checks.

use std::mem::take;
use std::time::Duration;

use catga_core::sorted::VecMap;

/// The running attempts, counted by group.
#[derive(Debug, Default)]
pub(super) struct Ages {
    /// The number of the group that new attempts join.
    group: u64,
    /// How many attempts of that group are running.
    undated: u32,
    /// The earlier groups that still have a running attempt, by number, and so the oldest first.
    dated: VecMap<u64, DatedGroup>,
}

/// The attempts that began between two checks of the health.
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
