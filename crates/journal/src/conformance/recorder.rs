use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode};
use parking_lot::Mutex;

use crate::{Applier, Delivered, LogIndex, LogSnapshot, PendingSnapshot};

/// Records the entries delivered to the nodes of a check, and errors in their order.
///
/// Clones share the recording.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Arc<Mutex<Recording>>);

#[derive(Debug, Default)]
struct Recording {
    /// By node. Survives crashes.
    checkpoints: BTreeMap<usize, State>,
    runs: Vec<ApplierRun>,
    violations: Vec<String>,
}

/// An applier, from its start to its crash or the end of the check.
#[derive(Clone, Debug)]
struct ApplierRun {
    node: usize,
    state: State,
    installs: u64,
}

/// The state of an applier: all delivered entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    entries: Vec<Delivered>,
    /// May exceed the index of the last entry: a snapshot can end with an internal record of the log.
    applied: Option<LogIndex>,
}

impl Recorder {
    /// A new applier for `node`, which starts from the last checkpoint.
    pub fn applier(&self, node: usize) -> RecordingApplier {
        let mut recorded = self.0.lock();
        let state = recorded.checkpoints.get(&node).cloned().unwrap_or_default();
        recorded.runs.push(ApplierRun { node, state, installs: 0 });
        RecordingApplier { recorder: self.clone(), run: recorded.runs.len() - 1 }
    }

    /// Makes the current state of `node` durable, so that a restart begins with it. Returns its
    /// last index. Must precede [`Log::trim`](crate::Log::trim).
    pub fn checkpoint(&self, node: usize) -> Option<LogIndex> {
        let mut recorded = self.0.lock();
        let state = recorded.current(node)?.state.clone();
        let applied = state.applied;
        recorded.checkpoints.insert(node, state);
        applied
    }

    /// The entries in the current state of `node`, in order.
    pub fn delivered(&self, node: usize) -> Vec<Delivered> {
        let recorded = self.0.lock();
        let run = recorded.current(node);
        run.map(|run| run.state.entries.clone()).unwrap_or_default()
    }

    /// True if the current state of `node` contains `entry`.
    pub fn holds(&self, node: usize, entry: &Bytes) -> bool {
        let recorded = self.0.lock();
        recorded.current(node).is_some_and(|run| {
            // Searched backwards, since the entry is recent.
            let mut entries = run.state.entries.iter().rev();
            entries.any(|delivered| delivered.entry == entry)
        })
    }

    /// The last index in the current state of `node`.
    pub fn applied(&self, node: usize) -> Option<LogIndex> {
        self.0.lock().current(node)?.state.applied
    }

    /// The number of snapshots that the current applier of `node` installed.
    pub fn installs(&self, node: usize) -> u64 {
        self.0.lock().current(node).map_or(0, |run| run.installs)
    }

    /// The final state of each applier with its node, in the order of their starts.
    pub(super) fn runs(&self) -> Vec<(usize, Vec<Delivered>)> {
        let recorded = self.0.lock();
        let runs = recorded.runs.iter();
        runs.map(|run| (run.node, run.state.entries.clone())).collect()
    }

    /// Errors in the order of the deliveries.
    pub(super) fn violations(&self) -> Vec<String> {
        self.0.lock().violations.clone()
    }
}

impl Recording {
    fn current(&self, node: usize) -> Option<&ApplierRun> {
        self.runs.iter().rev().find(|run| run.node == node)
    }
}

/// An applier that stores all delivered entries in its [`Recorder`].
pub struct RecordingApplier {
    recorder: Recorder,
    run: usize,
}

impl Applier for RecordingApplier {
    fn applied(&self) -> Option<LogIndex> {
        self.recorder.0.lock().runs[self.run].state.applied
    }

    fn apply(&mut self, entries: &[Delivered]) -> Result<(), Fault> {
        let mut recorded = self.recorder.0.lock();
        let recorded = &mut *recorded;
        let run = &mut recorded.runs[self.run];
        for delivered in entries {
            // Rules 1 and 8 of `Log`: indexes strictly increase.
            if run.state.applied >= Some(delivered.index) {
                recorded.violations.push(format!(
                    "node {} got {:?} after {:?}",
                    run.node, delivered.index, run.state.applied
                ));
            }
            run.state.applied = Some(delivered.index);
            run.state.entries.push(delivered.clone());
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fault> {
        let recorded = self.recorder.0.lock();
        let state = &recorded.runs[self.run].state;
        Ok(LogSnapshot { upto: state.applied, data: state.encode() }.into())
    }

    fn install(&mut self, snapshot: LogSnapshot) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(ready(self.install_now(snapshot)))
    }
}

impl RecordingApplier {
    fn install_now(&self, snapshot: LogSnapshot) -> Result<(), Fault> {
        let state = State::decode(snapshot.upto, snapshot.data)
            .ok_or_else(|| Fault::new(FaultCode::Unreadable, "the snapshot is corrupt"))?;
        let mut recorded = self.recorder.0.lock();
        let recorded = &mut *recorded;
        let run = &mut recorded.runs[self.run];
        if state.applied < run.state.applied {
            recorded.violations.push(format!(
                "node {} was reset from {:?} to {:?}",
                run.node, run.state.applied, state.applied
            ));
        }
        run.state = state;
        run.installs += 1;
        Ok(())
    }
}

catga_host::debug_fields!(RecordingApplier { run, .. });

impl State {
    /// `(term, index, length, entry)*`.
    fn encode(&self) -> Bytes {
        let mut data = BytesMut::new();
        for delivered in &self.entries {
            data.put_u64_le(delivered.index.term);
            data.put_u64_le(delivered.index.index);
            data.put_u64_le(delivered.entry.len() as u64);
            data.put_slice(&delivered.entry);
        }
        data.freeze()
    }

    fn decode(applied: Option<LogIndex>, mut data: Bytes) -> Option<Self> {
        let mut entries = Vec::new();
        while !data.is_empty() {
            let index =
                LogIndex { term: data.try_get_u64_le().ok()?, index: data.try_get_u64_le().ok()? };
            let length = usize::try_from(data.try_get_u64_le().ok()?).ok()?;
            if data.len() < length {
                return None;
            }
            let entry = data.split_to(length);
            entries.push(Delivered { index, entry });
        }
        Some(Self { entries, applied })
    }
}
