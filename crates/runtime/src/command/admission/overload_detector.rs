//! Detects overload from the share of commands that miss their deadlines.
//!
//! A large backlog alone is not overload: slow handlers without a shared bottleneck all finish in time. The detector
//! therefore counts the commands that end in a window of time. *Many are late* if at least 16 commands of the window
//! are late, and these are at least a quarter of the commands that have ended.
//!
//! | state | window | condition | next state |
//! |---|---|---|---|
//! | normal | up to 1 s | the node has a large backlog and a leader, and many are late | overloaded |
//! | normal | up to 1 s | otherwise | normal |
//! | overloaded | 10 s | many are late, or more commands were rejected than finished | overloaded |
//! | overloaded | 10 s | otherwise | normal |
//!
//! The detector is updated only when a command arrives, so an idle time can stretch a window. If a window has lasted
//! far too long (10 s when normal, 20 s when overloaded), its counts are ignored and the next state is normal.

use std::time::Duration;

/// The length of a window while the node is not overloaded.
const NORMAL_WINDOW: Duration = Duration::from_secs(1);

/// The length of a window while the node is overloaded.
const OVERLOADED_WINDOW: Duration = Duration::from_secs(10);

/// The minimum number of late commands in a window that indicates overload.
const LATE_MIN: u64 = 16;

/// How many commands have ended in each way since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CommandCounts {
    /// Commands that finished before their deadlines.
    pub(super) finished: u64,
    /// Commands that missed their deadlines, or waited too long for a permit to run.
    pub(super) late: u64,
    /// Commands that were rejected on arrival, because they were expected to miss their deadlines.
    pub(super) rejected: u64,
}

/// Decides whether the node is overloaded.
#[derive(Debug, Default)]
pub(super) struct OverloadDetector {
    /// When the current window began, on the host's clock.
    window_start: Duration,
    /// The counts at `window_start`.
    counts_at_start: CommandCounts,
    is_overloaded: bool,
}

impl OverloadDetector {
    /// Takes the current `counts`, and returns true if the node is overloaded.
    ///
    /// Overload begins only while `is_saturated` is true, which means that the node has a large backlog and a leader.
    pub(super) fn add(&mut self, now: Duration, counts: CommandCounts, is_saturated: bool) -> bool {
        let length = now.saturating_sub(self.window_start);
        let finished = counts.finished.saturating_sub(self.counts_at_start.finished);
        let late = counts.late.saturating_sub(self.counts_at_start.late);
        let many_are_late = late >= LATE_MIN && 4 * late >= late + finished;

        let begins_new_window = if !self.is_overloaded {
            let is_stale = length >= OVERLOADED_WINDOW;
            self.is_overloaded = is_saturated && many_are_late && !is_stale;
            self.is_overloaded || !is_saturated || length >= NORMAL_WINDOW
        } else if length >= OVERLOADED_WINDOW {
            // An overloaded node rejects a command whose estimated wait exceeds half the time to its deadline. With
            // that safety margin, it may reject up to half of the commands even if all could finish in time. So
            // rejections keep the node overloaded only if they outnumber the finished commands.
            let rejected = counts.rejected.saturating_sub(self.counts_at_start.rejected);
            let most_are_rejected = rejected > finished;
            let is_stale = length >= 2 * OVERLOADED_WINDOW;
            self.is_overloaded = (many_are_late || most_are_rejected) && !is_stale;
            true
        } else {
            false
        };

        if begins_new_window {
            self.window_start = now;
            self.counts_at_start = counts;
        }
        self.is_overloaded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time of constant load, with the commands that end in each of its seconds.
    #[derive(Clone, Copy)]
    struct Phase {
        seconds: u64,
        finished: u64,
        late: u64,
        rejected: u64,
    }

    /// The state of a detector after `phases`.
    fn is_overloaded(is_saturated: bool, phases: &[Phase]) -> bool {
        let mut detector = OverloadDetector::default();
        let mut counts = CommandCounts::default();
        let mut now = Duration::ZERO;
        for phase in phases {
            for _ in 0..phase.seconds {
                now += NORMAL_WINDOW;
                counts.finished += phase.finished;
                counts.late += phase.late;
                counts.rejected += phase.rejected;
                detector.add(now, counts, is_saturated);
            }
        }
        detector.is_overloaded
    }

    #[test]
    fn overload_starts_with_late_commands_and_lasts_while_most_are_rejected() {
        let saturated = true;
        let quarter_late = Phase { seconds: 1, finished: 300, late: 100, rejected: 0 };
        assert!(is_overloaded(saturated, &[quarter_late]));
        assert!(!is_overloaded(!saturated, &[quarter_late]));

        let fifth_late = Phase { seconds: 60, finished: 400, late: 100, rejected: 0 };
        let few_late = Phase { seconds: 60, finished: 0, late: 15, rejected: 0 };
        assert!(!is_overloaded(saturated, &[fifth_late]));
        assert!(!is_overloaded(saturated, &[few_late]));

        let most_rejected = Phase { seconds: 60, finished: 100, late: 0, rejected: 900 };
        let some_rejected = Phase { seconds: 10, finished: 175, late: 0, rejected: 75 };
        assert!(is_overloaded(saturated, &[quarter_late, most_rejected]));
        assert!(!is_overloaded(saturated, &[quarter_late, some_rejected]));
    }
}
