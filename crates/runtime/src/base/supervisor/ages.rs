//! Finds the oldest running attempt. An attempt reads no clock and allocates nothing for that: it is dated by the next
//! check of the health, together with all that have begun since the check before.

use std::time::Duration;

use catga_core::sorted::VecMap;

#[derive(Debug, Default)]
pub(super) struct Ages {
    /// The group of the attempts that begin now.
    group: u64,
    undated: u32,
    /// The date of each earlier group, and how many of its attempts still run.
    dated: VecMap<u64, (Duration, u32)>,
}

impl Ages {
    /// Adds an attempt, and returns its group.
    pub(super) fn add(&mut self) -> u64 {
        self.undated += 1;
        self.group
    }

    pub(super) fn remove(&mut self, group: u64) {
        if group == self.group {
            self.undated -= 1;
        } else if let Some((date, count @ 2..)) = self.dated.remove(&group) {
            self.dated.insert(group, (date, count - 1));
        }
    }

    /// How long the oldest attempt has run at least.
    pub(super) fn oldest(&mut self, now: Duration) -> Duration {
        if self.undated > 0 {
            self.dated.insert(self.group, (now, std::mem::take(&mut self.undated)));
            self.group += 1;
        }
        self.dated.values().next().map_or(Duration::ZERO, |(date, _)| now.saturating_sub(*date))
    }
}
