//! Projections: views whose state is in memory.
//!
//! Each projection has one task, its [`Projector`], which reads the journal and folds the events into the state that
//! `View`s read. Commands and queries wait for the offset that the projector has reached. A node with a data directory
//! also saves each state in a *checkpoint* from time to time, so that the next start folds only the later events.
//!
//! This file handles all of a node's projections together: it restores them at the start, writes their last checkpoints
//! at the stop, and collects their status and findings.
//!
//! Folding:
//! - [`projector`] is the task of one projection.
//! - [`erased`] hides the type of the state, so that the other modules are not generic.
//!
//! Writing checkpoints:
//! - [`checkpointer`] writes the checkpoints of one projection, and reports a finding if they keep failing.
//! - [`checkpoint_schedule`] decides when the next checkpoint is due.
//! - [`draft`] writes a state into a new file, and checks that the state can be read back.
//! - [`view_store`] defines the checkpoint files and their format.
//! - [`forced_pace`] limits the rate of the checkpoints that retention forces.
//!
//! Using checkpoints:
//! - [`stored_state`] reads the state of a checkpoint.
//! - [`restoring`] decides at the start whether a projection continues from its checkpoint.
//! - [`refolding`] folds all events again in the background, if another executable has made the checkpoint.
//! - [`copies`] hands a checkpoint's files to backups and to other members, and installs files received from them.

mod checkpoint_schedule;
mod checkpointer;
mod copies;
mod draft;
mod erased;
mod forced_pace;
mod projector;
mod refolding;
mod restoring;
mod stored_state;
pub(crate) mod view_store;

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, Task, timeout};
use catga_journal::Journal;
use catga_journal::observed::Threshold;
use catga_vocabulary::{Fault, Offset, Position, Quarantined};
use parking_lot::Mutex;

pub(crate) use self::copies::ProjectionFiles;
pub(crate) use self::projector::Projector;
use crate::base::retry_hints::{Reason, RetryHints};
use crate::history::is_retried_read;
use crate::{Finding, FindingCode, ProjectionStatus, StartFault, ViewStore};

/// How many events one read from the journal asks for.
const PAGE: usize = 512;

/// The size of the buffer through which a large state is written to its file, or read from it.
const BUFFER_BYTES: usize = 64 << 10;

/// How long a stopping node waits for the last checkpoints. That is enough to write a few gigabytes.
const FINAL_WRITE_WAIT: Duration = Duration::from_secs(10);

/// The encoded size from which a state counts as *large*: 1 MiB, unless a test has set another threshold.
///
/// A state of this size takes some milliseconds to encode. Encoding the state that the program reads would block
/// folding for that time, and with it all commands that wait for the view. So the checkpoint of a large state is made
/// from a second instance of the state. A large state is also *streamed*: encoded straight into its file, and not into
/// memory first.
fn large_state_bytes() -> u64 {
    Threshold::LargeState.or(1 << 20) as u64
}

/// True if `fault`, from a read of the history, may be a temporary outage. Background work then waits and retries.
///
/// Besides the faults of [`is_retried_read`], this includes errors of the operating system, such as the error of a
/// volume that is not mounted yet.
pub(crate) fn is_outage_of_reads(fault: &Fault) -> bool {
    let hints = RetryHints::of_fault(fault);
    is_retried_read(fault) || hints.is_storage_outage() || hints.reason == Some(Reason::Io)
}

/// Restores all `projectors` from their checkpoints in `store`. Called before the projectors begin to fold.
///
/// Each projector gets a thread, since reading a checkpoint blocks. Returns why the node must not start.
pub(crate) async fn resume(
    projectors: &[Projector],
    host: &Arc<dyn Host>,
    store: &ViewStore,
    journal: &Arc<dyn Journal>,
) -> Vec<StartFault> {
    let mut tasks = Vec::new();
    let faults = Arc::new(Mutex::new(Vec::new()));
    for projector in projectors {
        let projector = projector.clone();
        let store = store.clone();
        let journal = journal.clone();
        let task_host = host.clone();
        let faults = faults.clone();
        let task = async move {
            // Hash the executable here, on the spawned thread, since that may have to read the whole file.
            let build = task_host.executable_hash();
            if let Err(fault) = projector.resume(store, journal, build).await {
                faults.lock().push(fault);
            }
        };
        tasks.push(host.spawn_thread("resume", Box::pin(task)));
    }

    let known_names: Vec<_> = projectors.iter().map(Projector::name).collect();
    let store = store.clone();
    let log_unknown_checkpoints = async move {
        // These files are not removed, since another release of the program may use them.
        for file in store.unknown_checkpoints(&known_names) {
            tracing::debug!(file, "ignoring the checkpoint of an unknown projection");
        }
    };
    tasks.push(host.spawn_thread("resume", Box::pin(log_unknown_checkpoints)));

    for task in tasks {
        task.await;
    }
    std::mem::take(&mut *faults.lock())
}

/// Stores the proofs of the checkpoints that [`resume`] has restored, once no view can refuse the start.
pub(crate) async fn store_proofs(projectors: &[Projector], host: &Arc<dyn Host>) {
    let mut tasks = Vec::new();
    for checkpointer in projectors.iter().filter_map(|projector| projector.checkpointer.get()) {
        let checkpointer = checkpointer.clone();
        let task = async move { checkpointer.store_new_proof().await };
        tasks.push(host.spawn_thread("resume", Box::pin(task)));
    }
    for task in tasks {
        task.await;
    }
}

/// All projections of a node.
#[derive(Debug, Default)]
pub(crate) struct Projections(pub(crate) Vec<Projector>);

impl Projections {
    /// Waits until each projection has folded all events up to `offset`, or is quarantined (stopped by a failure).
    pub(crate) async fn reach(&self, offset: Offset) {
        for projector in &self.0 {
            let _ = projector.folded.reach(offset).await;
        }
    }

    /// Writes the last checkpoints of a stopping node, and waits at most [`FINAL_WRITE_WAIT`] for them. The projectors
    /// must have stopped.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        let begin_write = |projector: &Projector| projector.checkpointer.get()?.begin_final(host);
        let mut tasks: Vec<_> = self.0.iter().filter_map(begin_write).collect();
        let all_written = async {
            for task in &mut tasks {
                task.await;
            }
        };
        if timeout(&**host, FINAL_WRITE_WAIT, all_written).await.is_ok() {
            return;
        }

        tracing::warn!(
            "the last checkpoints were not written within {FINAL_WRITE_WAIT:?}; the next start \
             folds more events"
        );
        // An abort does not interrupt a write in progress. That is safe, since a checkpoint replaces the old file
        // atomically.
        tasks.iter().for_each(Task::abort);
    }

    /// The progress of each projection, for the status of the node.
    pub(crate) fn status(&self, journal: &dyn Journal) -> Vec<ProjectionStatus> {
        let applied = journal.applied().get();
        let status = |projector: &Projector| {
            let offset = projector.folded.get();
            ProjectionStatus {
                name: projector.provenance.name,
                version: projector.provenance.version,
                position: Position { incarnation: journal.incarnation(), partition: 0, offset },
                behind: applied.0.saturating_sub(offset.0),
                checkpointed: projector.checkpointed(),
                dead_letters: 0,
                quarantined: projector.cell.quarantined().cloned(),
            }
        };
        self.0.iter().map(status).collect()
    }

    /// The name of each projection that has a checkpoint, with the size of its encoded state in bytes.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().filter_map(|projector| {
            let bytes = projector.checkpointer.get()?.state_bytes()?;
            Some((projector.name(), bytes))
        })
    }

    /// The findings of all projections, for the health of the node.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for projector in &self.0 {
            if let Some(quarantined) = projector.cell.quarantined() {
                findings.push(stopped_finding(quarantined));
            } else if let Some(checkpointer) = projector.checkpointer.get() {
                findings.extend(checkpointer.warning());
            }
        }
        for projector in &self.0 {
            findings.extend(projector.refolding_finding());
        }
        for projector in &self.0 {
            projector.provenance.add_findings(&mut findings);
        }
        findings
    }
}

fn stopped_finding(quarantined: &Quarantined) -> Finding {
    let Quarantined { projection, position, reason } = quarantined;
    let message = format!(
        "projection `{projection}` stopped at {position}: {reason}; correct the fold and restart the node"
    );
    FindingCode::ProjectionStopped.finding(message).with("projection", projection)
}
