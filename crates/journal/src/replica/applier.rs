//! Passes the committed entries of the log to the engine.

use std::fmt;
use std::future::ready;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_engine::{Applied, Entry, KEYS_IN_STATE, RecordWrite, Verdict};
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode, Offset, panic_message};

use super::effect_waiters::EffectWaiter;
use super::pieces::ReplicaChunks;
use super::shared::ReplicaShared;
use super::state::ReplicaState;
use super::{CheckpointBacklog, checkpoint, install, proposals, snapshot};
use crate::failpoints::Failpoint;
use crate::observed;
use crate::storage::checkpoint::storage_fault;
use crate::{
    Applier, Delivered, EntryTimes, LogIndex, LogSnapshot, PendingSnapshot, Repairable,
    SnapshotChunks,
};

/// The applier of a replica.
///
/// Any failure, a panic included, stops the replica permanently. The log must then stop as well.
pub struct ReplicaApplier {
    shared: Arc<ReplicaShared>,
    /// Reused for each entry, to avoid allocations.
    outcome: Applied,
    /// The waiters that the last entry completes, by offset; reused as well.
    due_waiters: Vec<(EffectWaiter, Offset)>,
    /// The records that the last entry has changed; reused as well.
    changed_records: Vec<RecordWrite>,
    /// Set by a failpoint: the next entry is skipped.
    skip_next: bool,
}

impl ReplicaApplier {
    pub(super) fn new(shared: Arc<ReplicaShared>) -> Self {
        let skip_next = Failpoint::EntrySkippedAtStart.is_active()
            && shared.state().is_ok_and(|state| state.index.is_some());
        Self {
            shared,
            outcome: Applied::default(),
            due_waiters: Vec::new(),
            changed_records: Vec::new(),
            skip_next,
        }
    }

    /// The signal by which the replica asks its log to take no more entries.
    pub fn checkpoint_backlog(&self) -> CheckpointBacklog {
        self.shared.disk.as_ref().map(|disk| disk.backlog.clone()).unwrap_or_default()
    }

    fn apply_one(&mut self, delivered: &Delivered) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        let proposal = shared.proposals.take(&delivered.entry);
        let is_own = proposal.is_some();
        let times = proposal.as_ref().and_then(|proposal| {
            let index = delivered.index;
            let appended = proposal.appended?;
            Some(Arc::new(EntryTimes { index, appended, delivered: shared.clock.now_if_timing()? }))
        });
        let (entry, senders) = match proposal {
            Some(proposal) => (proposal.entry, proposal.senders),
            None => (decode(delivered)?, Vec::new()),
        };
        // On failure the senders are dropped, which reports the commits as in doubt.
        let applied = self.decide(entry, delivered, is_own)?;
        observed::show(|observer| observer.applied(&shared.node, delivered, is_own));
        // The watermark advances before the waiters are completed, so that projections start before callers query
        // them.
        shared.applied.advance(applied);
        proposals::send_verdicts(senders, &self.outcome.verdicts, applied, times.as_ref());
        self.due_waiters.drain(..).for_each(|(waiter, offset)| waiter.complete(offset));
        shared.record_watches.notify(&self.changed_records);
        self.changed_records.clear();
        Ok(())
    }

    /// Decides the entry, stores the effects that count and returns the applied offset.
    fn decide(
        &mut self,
        entry: Entry,
        delivered: &Delivered,
        is_own: bool,
    ) -> Result<Offset, Fault> {
        let mut state = self.shared.write()?;
        let state = &mut *state;
        if state.index >= Some(delivered.index) {
            // Continuing would make this node diverge from the others.
            let index = delivered.index;
            let last = state.index;
            let message = format!("the log delivered {index:?} after {last:?}");
            return Err(Fault::internal(message));
        }
        if std::mem::take(&mut self.skip_next) {
            state.index = Some(delivered.index);
            self.outcome = Applied::default();
            return Ok(state.engine.offset());
        }
        self.shared.check_engine_version(entry.engine)?;
        state.engine.state_mut().prefetch(&entry).map_err(storage_fault)?;
        #[cfg(feature = "failpoints")]
        if Failpoint::ExpiryByWallClock.is_active() {
            state.engine.set_time_ms(self.shared.clock.wall_ms());
        }
        let decided = state.engine.apply(&entry, &delivered.entry, &mut self.outcome);
        decided.map_err(|error| {
            let message = format!("cannot apply the entry at {:?}: {error}", delivered.index);
            Fault::new(FaultCode::Unreadable, message)
        })?;
        self.shared.clock.entry_applied(&entry, is_own, state.engine.time_ms());
        let mut events_end = 0;
        let no_waiters = self.shared.effect_waiters.is_empty();
        let archives_keys = entry.engine >= KEYS_IN_STATE && state.durable.is_some();
        for (mut effect, verdict) in entry.effects.into_iter().zip(&self.outcome.verdicts) {
            if let Verdict::Counted { offset } = *verdict {
                observed::show(|observer| observer.counted(offset, &effect.events));
                if !no_waiters {
                    let waiters = self.shared.effect_waiters.take(&effect);
                    self.due_waiters.extend(waiters.into_iter().map(|waiter| (waiter, offset)));
                }
                // The engine returns one version for every event of every counted effect.
                let events = events_end..events_end + effect.events.len();
                events_end = events.end;
                self.changed_records.extend_from_slice(&effect.records);
                effect.strip_metadata(entry.engine);
                let expires_ms = archives_keys.then(|| state.engine.key_expiry_ms(&effect));
                let versions = &self.outcome.versions[events.clone()];
                state.history.push(effect, versions, &self.outcome.previous[events], expires_ms);
            }
        }
        state.index = Some(delivered.index);
        self.shared.set_engine_version(state.engine.version());
        Ok(state.engine.offset())
    }
}

fn decode(delivered: &Delivered) -> Result<Entry, Fault> {
    Entry::decode(&delivered.entry).map_err(|error| {
        let message = format!("cannot decode the entry at {:?}: {error}", delivered.index);
        Fault::new(FaultCode::Unreadable, message)
    })
}

impl Applier for ReplicaApplier {
    fn applied(&self) -> Option<LogIndex> {
        self.shared.state().ok()?.index
    }

    fn apply(&mut self, entries: &[Delivered]) -> Result<(), Fault> {
        // Unwind safe: the state's lock is poisoned, and nothing else is used afterwards.
        let apply = AssertUnwindSafe(|| entries.iter().try_for_each(|entry| self.apply_one(entry)));
        let applied = catch_unwind(apply).unwrap_or_else(|panic| {
            let message = format!("panic while applying an entry: {}", panic_message(&*panic));
            Err(Fault::internal(message))
        });
        applied.inspect_err(|fault| self.shared.fail(fault))?;
        if let Some(disk) = &self.shared.disk {
            disk.applied(entries);
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fault> {
        if self.shared.disk.is_some() {
            return checkpoint::begin(&self.shared);
        }
        let snapshot = self.shared.read(|state| LogSnapshot {
            upto: state.index,
            data: snapshot::write(&state.engine, &state.history),
        })?;
        Ok(snapshot.into())
    }

    fn install(&mut self, snapshot: LogSnapshot) -> BoxFuture<'_, Result<(), Fault>> {
        if self.shared.disk.is_none() {
            return Box::pin(ready(self.install_in_memory(&snapshot)));
        }
        Box::pin(async move {
            let installed = install::install(&self.shared, &snapshot).await;
            // The progress is unknown: the next start finds the former or the new state.
            installed.inspect_err(|fault| self.shared.fail(fault))
        })
    }

    fn pieces(&self) -> Option<Arc<dyn SnapshotChunks>> {
        let pieces = || Arc::new(ReplicaChunks::of(&self.shared)) as Arc<dyn SnapshotChunks>;
        self.shared.disk.is_some().then(pieces)
    }

    fn repairable(&self) -> Option<Arc<dyn Repairable>> {
        let is_repaired = self.shared.disk.as_ref().is_some_and(|disk| disk.options.repaired);
        is_repaired.then(|| Arc::new(ReplicaChunks::of(&self.shared)) as Arc<dyn Repairable>)
    }
}

impl ReplicaApplier {
    fn install_in_memory(&self, snapshot: &LogSnapshot) -> Result<(), Fault> {
        // Decoded first, so that a corrupt snapshot leaves the state unchanged.
        let limits = self.shared.state()?.engine.limits();
        let (engine, history) = snapshot::read(&snapshot.data, limits, self.shared.incarnation)?;
        self.shared.check_engine_version(engine.version())?;
        let offset = engine.offset();
        let have = self.shared.state()?.engine.offset();
        if offset < have {
            let message = format!(
                "cannot install the snapshot at offset {offset}: the state is at {have} already"
            );
            return Err(Fault::internal(message));
        }
        let frozen = Vec::new();
        let index = snapshot.upto;
        self.shared.replace(ReplicaState { engine, history, frozen, durable: None, index })
    }
}

impl fmt::Debug for ReplicaApplier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplicaApplier")
            .field("node", &self.shared.node)
            .field("applied", &self.shared.applied.get())
            .finish_non_exhaustive()
    }
}
