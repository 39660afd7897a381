//! Measures how many commands a second this node can finish.
//!
//! The meter divides time into windows of about a second, and reports the best throughput of the last minute. A quiet
//! node's throughput shows only how many commands arrived, and not how many it could finish. So the meter reports
//! nothing unless the node was *saturated* (it had a large backlog of commands) throughout at least one window, with no
//! change of the leader.

use std::collections::VecDeque;
use std::time::Duration;

/// The length at which a window is closed.
const WINDOW: Duration = Duration::from_secs(1);

/// How long a closed window is remembered.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// A saturated window that is still open already counts once it is this long and [`EARLY_FINISHED_MIN`] commands have
/// finished in it.
const EARLY_LENGTH_MIN: Duration = Duration::from_millis(100);

/// How many commands must have finished in a saturated window before it is used early.
const EARLY_FINISHED_MIN: u64 = 1024;

/// The state of the backlog at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    /// The time on the host's clock.
    pub(super) at: Duration,
    /// The number of commands that have finished since the node started, without those counted as late for their
    /// deadline.
    pub(super) finished: u64,
    /// The term of the leader, if the node is saturated and knows a leader.
    pub(super) saturated_in_term: Option<u64>,
}

/// The throughput of this node in each window of the last minute.
#[derive(Debug, Default)]
pub(super) struct ThroughputMeter {
    /// The first sample of the open window. All samples of that window have the same `saturated_in_term`.
    window_start: Sample,
    /// The closed windows, oldest first. There are at most 60.
    closed: VecDeque<Window>,
    /// The open window, if it is saturated and has reached `EARLY_LENGTH_MIN` and `EARLY_FINISHED_MIN`.
    open: Option<Window>,
}

/// The measurement of one window.
#[derive(Clone, Copy, Debug)]
struct Window {
    end: Duration,
    /// Commands finished per second.
    throughput: f64,
    /// True if the node was saturated under one leader throughout the window, and finished at least one command.
    shows_capacity: bool,
}

impl ThroughputMeter {
    /// Extends the open window to `sample`. A new window begins when the open one has reached its length, or when the
    /// saturation or the leader's term has changed.
    pub(super) fn add(&mut self, sample: Sample) {
        let length = sample.at.saturating_sub(self.window_start.at);
        let finished = sample.finished.saturating_sub(self.window_start.finished);
        let is_steady = sample.saturated_in_term == self.window_start.saturated_in_term;
        let window = Window {
            end: sample.at,
            throughput: finished as f64 / length.max(EARLY_LENGTH_MIN).as_secs_f64(),
            shows_capacity: is_steady && sample.saturated_in_term.is_some() && finished > 0,
        };
        if length >= WINDOW {
            self.closed.push_back(window);
        }

        let stays_open = is_steady && length < WINDOW;
        let has_enough_data = length >= EARLY_LENGTH_MIN && finished >= EARLY_FINISHED_MIN;
        self.open = (stays_open && window.shows_capacity && has_enough_data).then_some(window);
        if !stays_open {
            self.window_start = sample;
        }

        self.closed.retain(|window| sample.at.saturating_sub(window.end) < REMEMBERED_FOR);
    }

    /// The best throughput of the last minute, in commands a second. It is `None` unless a window of that minute shows
    /// the capacity of the node.
    pub(super) fn best(&self) -> Option<f64> {
        let windows = || self.closed.iter().chain(&self.open);
        let best = windows().map(|window| window.throughput).fold(0.0, f64::max);
        let is_capacity_known = windows().any(|window| window.shows_capacity);
        is_capacity_known.then_some(best)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time of constant load.
    struct Phase {
        /// The length, in tenths of a second.
        tenths: u32,
        throughput: u64,
        saturated_in_term: Option<u64>,
    }

    fn quiet(tenths: u32, throughput: u64) -> Phase {
        Phase { tenths, throughput, saturated_in_term: None }
    }

    fn saturated(tenths: u32, throughput: u64) -> Phase {
        Phase { tenths, throughput, saturated_in_term: Some(1) }
    }

    /// The best throughput that a meter reports after `phases`.
    fn best(phases: &[Phase]) -> Option<u64> {
        let mut meter = ThroughputMeter::default();
        let mut sample = Sample::default();
        for &Phase { tenths, throughput, saturated_in_term } in phases {
            for _ in 0..tenths {
                let at = sample.at + Duration::from_millis(100);
                let finished = sample.finished + throughput / 10;
                sample = Sample { at, finished, saturated_in_term };
                meter.add(sample);
            }
        }
        meter.best().map(|throughput| throughput.round() as u64)
    }

    #[test]
    fn only_a_saturated_window_shows_the_capacity() {
        let in_next_term = Phase { saturated_in_term: Some(2), ..saturated(6, 100) };
        assert_eq!(best(&[quiet(50, 10), saturated(9, 100)]), None, "after a quiet time");
        assert_eq!(best(&[quiet(50, 10), saturated(30, 0)]), None, "while it stalls");
        assert_eq!(best(&[saturated(6, 100), in_next_term]), None, "across an election");
        assert_eq!(best(&[quiet(50, 10), saturated(11, 100)]), Some(100));
        assert_eq!(best(&[quiet(50, 10), saturated(2, 50_000)]), Some(50_000));
    }

    #[test]
    fn the_best_throughput_counts_for_a_minute() {
        assert_eq!(best(&[quiet(50, 900), saturated(550, 100)]), Some(900));
        assert_eq!(best(&[quiet(50, 900), saturated(620, 100)]), Some(100));
        assert_eq!(best(&[saturated(50, 900), quiet(620, 100)]), None);
    }
}
