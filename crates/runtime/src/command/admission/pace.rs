//! Measures how many commands a second this node can finish.

use std::collections::VecDeque;
use std::time::Duration;

/// The length of a window.
const WINDOW: Duration = Duration::from_secs(1);

/// How long the pace of a window counts.
const MEMORY: Duration = Duration::from_secs(60);

/// The minimum length and number of finished commands at which an open, saturated window yields a pace.
const EARLY: (Duration, u64) = (Duration::from_millis(100), 1024);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) at: Duration,
    /// The commands that have finished since the start.
    pub(super) finished: u64,
    /// The term of the leader, if there is one and the node is saturated.
    pub(super) saturated_in: Option<u64>,
}

/// The pace of a quiet node reflects only its load. So the capacity is known only after a window in which the node was
/// saturated under one leader.
#[derive(Debug, Default)]
pub(super) struct ThroughputMeter {
    /// The first sample of the open window. All of its samples have the same `saturated_in`.
    first: Sample,
    /// The closed windows, oldest first; at most 60.
    closed: VecDeque<Window>,
    /// The open window, if it already yields a pace.
    open: Option<Window>,
}

#[derive(Clone, Copy, Debug)]
struct Window {
    end: Duration,
    pace: f64,
    shows_capacity: bool,
}

impl ThroughputMeter {
    pub(super) fn add(&mut self, sample: Sample) {
        let length = sample.at.saturating_sub(self.first.at);
        let finished = sample.finished.saturating_sub(self.first.finished);
        let is_steady = sample.saturated_in == self.first.saturated_in;
        let window = Window {
            end: sample.at,
            pace: finished as f64 / length.max(EARLY.0).as_secs_f64(),
            shows_capacity: is_steady && sample.saturated_in.is_some() && finished > 0,
        };
        if length >= WINDOW {
            self.closed.push_back(window);
        }
        let goes_on = is_steady && length < WINDOW;
        let is_long_enough = length >= EARLY.0 && finished >= EARLY.1;
        self.open = (goes_on && window.shows_capacity && is_long_enough).then_some(window);
        if !goes_on {
            self.first = sample;
        }
        self.closed.retain(|window| sample.at.saturating_sub(window.end) < MEMORY);
    }

    /// The best pace of the last minute; none unless the node was saturated in that time.
    pub(super) fn best(&self) -> Option<f64> {
        let windows = || self.closed.iter().chain(&self.open);
        let best = windows().map(|window| window.pace).fold(0.0, f64::max);
        windows().any(|window| window.shows_capacity).then_some(best)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The best pace after phases of tenths of a second, each with its pace and its `saturated_in`.
    fn best(phases: &[(u32, u64, Option<u64>)]) -> Option<u64> {
        let mut meter = ThroughputMeter::default();
        let mut sample = Sample::default();
        for &(tenths, pace, saturated_in) in phases {
            for _ in 0..tenths {
                let at = sample.at + Duration::from_millis(100);
                sample = Sample { at, finished: sample.finished + pace / 10, saturated_in };
                meter.add(sample);
            }
        }
        meter.best().map(|pace| pace.round() as u64)
    }

    #[test]
    fn only_a_saturated_window_shows_the_capacity() {
        assert_eq!(best(&[(50, 10, None), (9, 100, Some(1))]), None, "after a quiet time");
        assert_eq!(best(&[(50, 10, None), (30, 0, Some(1))]), None, "while it stalls");
        assert_eq!(best(&[(6, 100, Some(1)), (6, 100, Some(2))]), None, "across an election");
        assert_eq!(best(&[(50, 10, None), (11, 100, Some(1))]), Some(100));
        assert_eq!(best(&[(50, 10, None), (2, 50_000, Some(1))]), Some(50_000));
    }

    #[test]
    fn the_best_pace_counts_for_a_minute() {
        assert_eq!(best(&[(50, 900, None), (550, 100, Some(1))]), Some(900));
        assert_eq!(best(&[(50, 900, None), (620, 100, Some(1))]), Some(100));
        assert_eq!(best(&[(50, 900, Some(1)), (620, 100, None)]), None);
    }
}
