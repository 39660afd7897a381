//! The stages that a command passes through, and a clock that divides the command's time among them.
//!
//! At any moment a command is in exactly one [`Stage`], so the stages add up to its whole duration. A command may skip
//! stages. It goes back to an earlier stage only when it begins a new attempt, such as after a conflict.

use std::fmt;
use std::time::Duration;

use catga_journal::EntryTimes;

/// The stages of a command, in the order in which it passes through them.
///
/// A response to a peer lists the durations in this order, and the peer reads them by position. Adding a stage to that
/// list changes the protocol between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The middleware added with `Builder::edge`, validation, and the wait for a place among the commands in flight.
    Admit,
    /// All earlier attempts, which ended in a conflict or a change of leader.
    Retry,
    /// The wait for a leader and for its answer. This includes the stages on the leader.
    Forward,
    /// The waits before the handler can run: for an earlier call with the same idempotency key, for the views to catch
    /// up, and (after a conflict) for the command's turn on the stream.
    CatchUp,
    /// The handler and its layers, including the loading of streams.
    Handler,
    /// The wait until the effect goes into an entry of the log.
    Queue,
    /// The wait for the disk of this node.
    Sync,
    /// The wait for a quorum, or for the server that stores the journal.
    Replicate,
    /// The wait until the engine has applied the entry, and a thread continues the command.
    Apply,
    /// The wait until the views of this node include the effect.
    Show,
}

/// The name of each stage in metrics, logs and spans, indexed by [`Stage`].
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

/// How long a command has spent in each stage. The stages follow each other without gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stages {
    /// The microseconds of each stage, indexed by [`Stage`].
    pub(crate) micros: [u64; STAGE_NAMES.len()],
}

/// The stages of a command on the node that it was forwarded to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerStages {
    pub(crate) stages: Stages,
    /// True if the peer has exported the spans of these stages itself.
    pub(crate) is_exported: bool,
}

impl PeerStages {
    /// Reads the stages from the fields of a peer's response. `None` unless there is one number for each stage; a peer
    /// that measures no stages sends an empty list.
    pub(crate) fn read(micros: &[u32], is_exported: bool) -> Option<Box<Self>> {
        let micros = <[u32; STAGE_NAMES.len()]>::try_from(micros).ok()?;
        let stages = Stages { micros: micros.map(u64::from) };
        Some(Box::new(Self { stages, is_exported }))
    }

    /// The microseconds of each stage, as they are sent in a response.
    pub(crate) fn micros(&self) -> Vec<u32> {
        self.stages.micros.map(|micros| u32::try_from(micros).unwrap_or(u32::MAX)).to_vec()
    }
}

impl Stages {
    /// The name and the duration of each stage that took any time.
    pub(super) fn taken(&self) -> Vec<(&'static str, Duration)> {
        let taken = (0..self.micros.len()).filter(|&stage| self.micros[stage] > 0);
        taken.map(|stage| (STAGE_NAMES[stage], Duration::from_micros(self.micros[stage]))).collect()
    }

    pub(super) fn total(&self) -> Duration {
        Duration::from_micros(self.micros.iter().sum())
    }
}

/// Lists the stages that took any time, as in `admit:0.012ms,handler:301.5ms`.
impl fmt::Display for Stages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (name, took)) in self.taken().iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{name}:{}ms", took.as_micros() as f64 / 1e3)?;
        }
        Ok(())
    }
}

/// Tracks which stage a command is in, and adds the time that passes to that stage.
#[derive(Debug)]
pub(super) struct StageClock {
    /// The times so far. The current stage is added only when the next stage is entered.
    pub(super) stages: Stages,
    current: Stage,
    /// The start of the current stage, on the clock of the host.
    since_us: u64,
}

impl StageClock {
    pub(super) fn new(now: Duration) -> Self {
        Self { stages: Stages::default(), current: Stage::Admit, since_us: now.as_micros() as u64 }
    }

    /// Ends the current stage at `now`, and begins `stage`.
    ///
    /// Entering an earlier stage starts a new attempt, and moves the time of the previous attempt to [`Stage::Retry`].
    pub(super) fn enter(&mut self, stage: Stage, now: Duration) {
        // Never go back in time: `divide` passes past times, which may lie before the start of the current stage.
        let now_us = self.since_us.max(now.as_micros() as u64);
        let micros = &mut self.stages.micros;
        micros[self.current as usize] += now_us - self.since_us;

        if stage < self.current {
            // An attempt consists of all stages from `Forward` on.
            let attempt = &mut micros[Stage::Forward as usize..];
            let attempt_us: u64 = attempt.iter_mut().map(std::mem::take).sum();
            micros[Stage::Retry as usize] += attempt_us;
        }

        self.current = stage;
        self.since_us = now_us;
    }

    /// Splits the current stage, the wait for a verdict, into `Queue`, `Sync`, `Replicate` and `Apply`.
    ///
    /// The command cannot observe these stages while it waits. They are reconstructed afterwards, from the `times` of
    /// the log entry that contains the command's effect, and from the time at which this node `synced` that entry.
    pub(super) fn divide(&mut self, times: &EntryTimes, synced: Option<Duration>) {
        self.current = Stage::Queue;
        self.enter(Stage::Sync, times.appended);
        // The log syncs and replicates at the same time. If a quorum was reached before this node had synced, the
        // command has not waited for the sync, and the stage `Sync` stays empty.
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
