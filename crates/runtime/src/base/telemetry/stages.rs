use std::fmt;
use std::time::Duration;

use catga_journal::EntryTimes;

/// The stages of a command, in order.
///
/// The numbers are positions in the responses to peers, so a new stage needs a new field there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Admit,
    Retry,
    Forward,
    CatchUp,
    Handler,
    Queue,
    Sync,
    Replicate,
    Apply,
    Show,
}

pub(super) const STAGE_NAMES: [&str; 10] = [
    "admit",
    "retry",
    "forward",
    "catch_up",
    "handler",
    "queue",
    "sync",
    "replicate",
    "apply",
    "show",
];

/// The microseconds of each stage. The stages follow each other without gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stages(pub(crate) [u64; STAGE_NAMES.len()]);

/// The stages of a command on the node that it was forwarded to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerStages {
    pub(crate) stages: Stages,
    /// True if that node has exported their spans.
    pub(crate) is_exported: bool,
}

impl PeerStages {
    /// Reads the fields of a response; none if the peer measures no stages.
    pub(crate) fn read(micros: &[u32], is_exported: bool) -> Option<Box<Self>> {
        let stages = Stages(<[u32; STAGE_NAMES.len()]>::try_from(micros).ok()?.map(u64::from));
        Some(Box::new(Self { stages, is_exported }))
    }

    pub(crate) fn micros(&self) -> Vec<u32> {
        self.stages.0.map(|micros| u32::try_from(micros).unwrap_or(u32::MAX)).to_vec()
    }
}

impl Stages {
    /// The name and the duration of each stage that took any time.
    pub(super) fn taken(&self) -> Vec<(&'static str, Duration)> {
        let taken = (0..self.0.len()).filter(|&at| self.0[at] > 0);
        taken.map(|at| (STAGE_NAMES[at], Duration::from_micros(self.0[at]))).collect()
    }

    pub(super) fn total(&self) -> Duration {
        Duration::from_micros(self.0.iter().sum())
    }
}

/// Such as `admit:0.012ms,handler:301.5ms`.
impl fmt::Display for Stages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.taken().iter().enumerate().try_for_each(|(index, (name, took))| {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{name}:{}ms", took.as_micros() as f64 / 1e3)
        })
    }
}

/// Adds the time that passes to the current stage.
#[derive(Debug)]
pub(super) struct StageClock {
    pub(super) stages: Stages,
    current: Stage,
    /// The start of the current stage, on the clock of the host.
    since_us: u64,
}

impl StageClock {
    pub(super) fn new(now: Duration) -> Self {
        Self { stages: Stages::default(), current: Stage::Admit, since_us: now.as_micros() as u64 }
    }

    /// Ends the current stage at `now`. Entering an earlier stage starts a new attempt, and moves the time of the
    /// previous attempt to [`Stage::Retry`].
    pub(super) fn enter(&mut self, stage: Stage, now: Duration) {
        let now_us = self.since_us.max(now.as_micros() as u64);
        self.stages.0[self.current as usize] += now_us - self.since_us;
        if stage < self.current {
            let attempt = self.stages.0[Stage::Forward as usize..].iter_mut();
            self.stages.0[Stage::Retry as usize] += attempt.map(std::mem::take).sum::<u64>();
        }
        (self.current, self.since_us) = (stage, now_us);
    }

    /// Divides the current stage, the wait for a verdict, by the times of the effect's entry.
    ///
    /// The log syncs and replicates at the same time. If a quorum was reached before this node had synced, the
    /// command has not waited for that sync.
    pub(super) fn divide(&mut self, times: &EntryTimes, synced: Option<Duration>) {
        self.current = Stage::Queue;
        self.enter(Stage::Sync, times.appended);
        let synced = synced.filter(|synced| *synced <= times.delivered);
        self.enter(Stage::Replicate, synced.unwrap_or(times.appended));
        self.enter(Stage::Apply, times.delivered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_attempts_become_one_stage_and_no_time_is_lost() {
        let mut clock = StageClock::new(Duration::from_millis(100));
        for (stage, ms) in [
            (Stage::CatchUp, 101),
            (Stage::Handler, 102),
            (Stage::Show, 110),
            (Stage::CatchUp, 110),
            (Stage::Handler, 130),
            (Stage::Show, 134),
        ] {
            clock.enter(stage, Duration::from_millis(ms));
        }
        assert_eq!(clock.stages.to_string(), "admit:1ms,retry:9ms,catch_up:20ms,handler:4ms");
        assert_eq!(clock.stages.total(), Duration::from_millis(34));
    }
}
