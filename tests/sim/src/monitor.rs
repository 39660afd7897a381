use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_engine::{Engine, Limits, MemoryState};
use catga_journal::observed::{Observer, Probe, Threshold};
use catga_journal::{Delivered as Entry, LogIndex};
use catga_vocabulary::{NewEvent, NodeName, Offset};
use parking_lot::Mutex;

use crate::invariants::{
    AppliedEntries, DeduplicationModel, Evaluations, Holdings, Leaders, RollingHashes, Snapshots,
    check_labels_recorded_once,
};
use crate::oracle::Oracle;
use crate::tuning::Tuning;
use crate::workload::history::History;
use crate::{Invariant, Violation};

/// Observes all nodes in all their processes and checks them against each other.
#[derive(Debug)]
pub(crate) struct Monitor {
    oracle: Arc<Oracle>,
    limits: Limits,
    seen: Mutex<MonitorState>,
    history: OnceLock<Arc<Mutex<History>>>,
    holdings: OnceLock<Arc<Holdings>>,
    /// The bytes of a large state, and those of a frame of its checkpoint.
    thresholds: OnceLock<(usize, usize)>,
    unsaved_index_bytes: Option<usize>,
}

#[derive(Debug, Default)]
struct MonitorState {
    hashes: RollingHashes,
    leaders: Leaders,
    delivered: AppliedEntries,
    snapshots: Snapshots,
    /// Result of the last replay.
    counted: DeduplicationModel,
    evaluated: Evaluations,
}

impl Monitor {
    /// Violations are reported to `oracle`.
    pub(crate) fn new(oracle: &Arc<Oracle>, tuning: &Tuning) -> Arc<Self> {
        Arc::new(Self {
            oracle: Arc::clone(oracle),
            limits: tuning.engine_limits(),
            seen: Mutex::default(),
            history: OnceLock::new(),
            holdings: OnceLock::new(),
            thresholds: OnceLock::new(),
            unsaved_index_bytes: tuning.unsaved_index_bytes,
        })
    }

    /// Adds each effect that counts to `history`.
    pub(crate) fn keep_history(&self, history: Arc<Mutex<History>>) {
        self.history.get_or_init(|| history);
    }

    /// Shows each applied entry to `holdings`.
    pub(crate) fn follow_leases(&self, holdings: Arc<Holdings>) {
        self.holdings.get_or_init(|| holdings).follow(self.limits);
    }

    /// Makes the nodes stream the states of projections from `large_bytes` on, and write frames of `frame_bytes`.
    pub(crate) fn lower_thresholds(&self, large_bytes: usize, frame_bytes: usize) {
        self.thresholds.get_or_init(|| (large_bytes, frame_bytes));
    }

    /// Forgets the log, since a restored journal begins a new one.
    pub(crate) fn begin_again(&self) {
        let seen = &mut *self.seen.lock();
        *seen = MonitorState { evaluated: seen.evaluated, ..MonitorState::default() };
    }

    /// Checks the rolling hash that a node reports at its applied offset.
    pub(crate) fn observe_hash(&self, name: impl FnOnce() -> String, applied: (Offset, u64)) {
        let seen = &mut *self.seen.lock();
        self.check(seen.hashes.observe(name, applied, &mut seen.evaluated));
    }

    /// Records that process `incarnation` of node `number` reports being the leader in `term`.
    pub(crate) fn leads(&self, number: usize, incarnation: u64, term: u64) {
        let seen = &mut *self.seen.lock();
        self.check(seen.leaders.observe(number, incarnation, term, &mut seen.evaluated));
    }

    /// Replays all applied entries, compares every checkpoint, and returns the engine.
    pub(crate) fn replay(&self) -> Result<Engine<MemoryState>, Violation> {
        let seen = &mut *self.seen.lock();
        seen.counted = DeduplicationModel::default();
        let MonitorState { delivered, snapshots, counted, evaluated, .. } = seen;
        snapshots.replay(delivered, self.limits, counted, evaluated)
    }

    /// Checks what the sends of the workload have added to the log.
    pub(crate) fn check_cost(&self) -> Result<(), Violation> {
        let seen = &mut *self.seen.lock();
        check_labels_recorded_once(&seen.delivered, &mut seen.evaluated)
    }

    pub(crate) fn leaders(&self) -> u64 {
        self.seen.lock().leaders.len()
    }

    /// Number of keys that were used again after they had expired.
    pub(crate) fn keys_used_again(&self) -> u64 {
        self.seen.lock().counted.again
    }

    pub(crate) fn evaluated(&self) -> Evaluations {
        self.seen.lock().evaluated
    }

    fn check(&self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            self.oracle.report_violation(violation);
        }
    }
}

impl Observer for Monitor {
    fn applied(&self, node: &NodeName, entry: &Entry, is_own: bool) {
        let seen = &mut *self.seen.lock();
        let (name, evaluated) = (node.as_str(), &mut seen.evaluated);
        self.check(seen.delivered.applied(name, entry.index, &entry.entry, evaluated));
        self.holdings.get().inspect(|holdings| holdings.applied(entry));
        if is_own {
            self.check(seen.leaders.committed(name, entry.index.term, evaluated));
        }
    }

    fn counted(&self, offset: Offset, events: &[NewEvent]) {
        if let Some(history) = self.history.get() {
            history.lock().add(offset, events);
        }
    }

    fn checkpoint(&self, node: &NodeName, index: LogIndex, engine: &Bytes) {
        let seen = &mut *self.seen.lock();
        self.check(seen.snapshots.written(node.as_str(), index, engine));
    }

    fn reached(&self, probe: Probe) {
        if self.history.get().is_some() {
            self.oracle.known.lock().coverage.workload.add(probe.into(), 1);
        }
    }

    fn threshold(&self, threshold: Threshold) -> Option<usize> {
        match threshold {
            Threshold::LargeState => self.thresholds.get().map(|(large_bytes, _)| *large_bytes),
            Threshold::Frame => self.thresholds.get().map(|(_, frame_bytes)| *frame_bytes),
            Threshold::UnsavedIndexes => self.unsaved_index_bytes,
        }
    }

    fn entries_lost(&self) {
        let what = "a follower lacks entries that it acknowledged".to_owned();
        self.check(Err(Violation { invariant: Invariant::Durability, what }));
    }
}
