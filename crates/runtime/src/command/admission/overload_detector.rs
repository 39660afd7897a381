//! Detects overload from the share of commands that miss their deadlines.
//!
//! A large backlog alone is not overload: slow handlers without a shared bottleneck all finish in time.

use std::time::Duration;

/// The measurement window while the node is not overloaded.
const WINDOW: Duration = Duration::from_secs(1);

/// The measurement period while the node is overloaded.
const PERIOD: Duration = Duration::from_secs(10);

/// The minimum number of late commands that indicates overload.
const LATE_MIN: u64 = 16;

/// Command counters since the start of the node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CommandCounts {
    /// Commands that finished before their deadlines.
    pub(super) finished: u64,
    /// Commands that missed their deadlines, or got no permit.
    pub(super) late: u64,
    /// Commands that were rejected early.
    pub(super) rejected: u64,
}

#[derive(Debug, Default)]
pub(super) struct OverloadDetector {
    /// The start of the window or the period, and the counts then.
    first: (Duration, CommandCounts),
    is_overloaded: bool,
}

impl OverloadDetector {
    /// Returns true if the node is overloaded. Overload begins only while the node `is_saturated` and has a leader.
    pub(super) fn add(&mut self, now: Duration, counts: CommandCounts, is_saturated: bool) -> bool {
        let (start, first) = self.first;
        let length = now.saturating_sub(start);
        let finished = counts.finished.saturating_sub(first.finished);
        let late = counts.late.saturating_sub(first.late);
        let is_late = late >= LATE_MIN && 4 * late >= late + finished;
        let starts_again = if !self.is_overloaded {
            self.is_overloaded = is_saturated && is_late && length < PERIOD;
            self.is_overloaded || !is_saturated || length >= WINDOW
        } else if length >= PERIOD {
            // With its margin of two, the estimate rejects up to half of the commands that would all end in time. So
            // the node stays overloaded only if it rejects more than that.
            let rejects_most = counts.rejected.saturating_sub(first.rejected) > finished;
            self.is_overloaded = (is_late || rejects_most) && length < 2 * PERIOD;
            true
        } else {
            false
        };
        if starts_again {
            self.first = (now, counts);
        }
        self.is_overloaded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state after phases of seconds, each with its finished, late and rejected commands in a second.
    fn is_overloaded(is_saturated: bool, phases: &[(u64, [u64; 3])]) -> bool {
        let mut detector = OverloadDetector::default();
        let mut counts = CommandCounts::default();
        let mut now = Duration::ZERO;
        for &(seconds, [finished, late, rejected]) in phases {
            for _ in 0..seconds {
                now += WINDOW;
                counts.finished += finished;
                counts.late += late;
                counts.rejected += rejected;
                detector.add(now, counts, is_saturated);
            }
        }
        detector.is_overloaded
    }

    #[test]
    fn overload_starts_with_late_commands_and_lasts_while_most_are_rejected() {
        let late = (1, [300, 100, 0]);
        assert!(is_overloaded(true, &[late]));
        assert!(!is_overloaded(false, &[late]));
        assert!(!is_overloaded(true, &[(60, [400, 100, 0])]));
        assert!(!is_overloaded(true, &[(60, [0, 15, 0])]));
        assert!(is_overloaded(true, &[late, (60, [100, 0, 900])]));
        assert!(!is_overloaded(true, &[late, (10, [175, 0, 75])]));
    }
}
