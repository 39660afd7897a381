use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use catga_engine::Lookup;
use catga_host::Host;
use catga_vocabulary::{Fault, NodeName, Offset};
use tokio::sync::SetOnce;

use super::clock::EntryClock;
use super::disk::{InitialState, ReplicaDisk};
use super::effect_waiters::EffectWaiters;
use super::proposals::Proposals;
use super::record_watches::RecordWatches;
use super::state::ReplicaState;
use super::stream_landmarks::StreamLandmarks;
use super::{ReplicaOptions, commands, faults};
use crate::Watermark;
use crate::storage::archive::Archive;
use crate::storage::checkpoint::DurableState;

/// The state that commits, the applier and readers share.
#[derive(Debug)]
pub(super) struct ReplicaShared {
    pub(super) node: NodeName,
    pub(super) incarnation: u64,
    /// Advanced after the history has the effects, and before their commits are completed.
    pub(super) applied: Watermark,
    pub(super) proposals: Proposals,
    /// The calls that wait for a command that another node may have proposed.
    pub(super) effect_waiters: Arc<EffectWaiters>,
    pub(super) record_watches: RecordWatches,
    pub(super) leadership_changes: Watermark,
    pub(super) clock: EntryClock,
    /// Written by the applier alone, an entry at a time, and never locked across an await. Readers
    /// share the lock, because pages are long and all projections read them.
    state: RwLock<ReplicaState>,
    /// A copy of the engine's version for the batcher, which then needs no lock.
    engine_version: AtomicU32,
    /// The newest version that this node supports.
    pub(super) engine_version_max: u32,
    /// None for a replica in memory.
    pub(super) disk: Option<ReplicaDisk>,
    pub(super) stream_landmarks: StreamLandmarks,
    /// Set before the lock of a partially applied state is released.
    pub(super) failure: SetOnce<Fault>,
}

impl ReplicaShared {
    pub(super) fn new(
        host: &Arc<dyn Host>,
        options: &ReplicaOptions,
        opened: InitialState,
    ) -> Self {
        let InitialState { state, incarnation, disk } = opened;
        Self {
            node: options.node.clone(),
            incarnation,
            applied: Watermark::new(state.engine.offset()),
            proposals: Proposals::default(),
            effect_waiters: Arc::default(),
            record_watches: RecordWatches::default(),
            leadership_changes: Watermark::default(),
            clock: EntryClock::new(Arc::clone(host), state.engine.time_ms()),
            engine_version: AtomicU32::new(state.engine.version()),
            engine_version_max: options.engine_version_max,
            state: RwLock::new(state),
            disk,
            stream_landmarks: StreamLandmarks::new(),
            failure: SetOnce::new(),
        }
    }

    /// Reads the state between two entries.
    pub(super) fn read<T>(&self, read: impl FnOnce(&ReplicaState) -> T) -> Result<T, Fault> {
        Ok(read(&*self.state()?))
    }

    /// Locks the state for reading. The caller must not lock it again, nor read a file, until it drops the guard.
    pub(super) fn state(&self) -> Result<RwLockReadGuard<'_, ReplicaState>, Fault> {
        let Ok(state) = self.state.read() else { return Err(faults::half_applied()) };
        self.check_running()?;
        Ok(state)
    }

    pub(super) fn disk(&self) -> Result<&ReplicaDisk, Fault> {
        self.disk.as_ref().ok_or_else(faults::no_disk)
    }

    /// The history and the index on disk.
    pub(super) fn durable(&self) -> Result<DurableState, Fault> {
        self.state()?.durable.clone().ok_or_else(faults::no_disk)
    }

    /// The history on disk.
    pub(super) fn archive(&self) -> Result<Archive, Fault> {
        Ok(self.durable()?.archive)
    }

    /// Locks the state for writing. A panic under the lock makes the state permanently inaccessible.
    pub(super) fn write(&self) -> Result<RwLockWriteGuard<'_, ReplicaState>, Fault> {
        self.check_running()?;
        self.state.write().map_err(|_| faults::half_applied())
    }

    pub(super) fn engine_version(&self) -> u32 {
        // Relaxed: entries carry the version, and no other memory depends on it.
        self.engine_version.load(Ordering::Relaxed)
    }

    pub(super) fn set_engine_version(&self, version: u32) {
        self.engine_version.store(version, Ordering::Relaxed);
    }

    /// Checks that this node supports engine version `version`.
    pub(super) fn check_engine_version(&self, version: u32) -> Result<(), Fault> {
        let most = self.engine_version_max;
        if version <= most { Ok(()) } else { Err(faults::newer_engine(version, most)) }
    }

    pub(super) fn check_running(&self) -> Result<(), Fault> {
        self.failure.get().map_or(Ok(()), |fault| Err(faults::stopped(fault)))
    }

    /// Replaces the whole state, and completes the waits that the new state satisfies.
    pub(super) fn replace(&self, state: ReplicaState) -> Result<(), Fault> {
        let offset = state.engine.offset();
        let version = state.engine.version();
        let time_ms = state.engine.time_ms();
        let mut current = self.write()?;
        let former = std::mem::replace(&mut *current, state);
        // Under the lock: a reader that sees the new events must know that the records before them have changed.
        self.record_watches.notify_all();
        drop(current);
        // Dropped outside of the lock, since freeing a history is slow.
        drop(former);
        self.set_engine_version(version);
        self.clock.reset(time_ms);
        self.applied.advance(offset);
        self.complete_known(offset);
        Ok(())
    }

    /// Completes the commits and waits whose effects an installed state contains.
    fn complete_known(&self, applied: Offset) {
        self.proposals.complete_known(applied, |effect| {
            match self.state().ok()?.engine.lookup(effect.id, None, effect.payload_hash) {
                Lookup::Known { offset } => Some(offset),
                _ => None,
            }
        });
        let known = self.effect_waiters.take_known(|waiter| {
            match commands::lookup(self, waiter.id, waiter.key.as_ref(), waiter.payload_hash) {
                Ok(Lookup::Known { offset }) => Some(offset),
                _ => None,
            }
        });
        known.into_iter().for_each(|(waiter, offset)| waiter.complete(offset));
    }

    /// Stops the replica permanently.
    #[cold]
    pub(super) fn fail(&self, fault: &Fault) {
        tracing::error!(node = %self.node, %fault, "the journal has stopped");
        // The first failure is kept.
        let _ = self.failure.set(fault.clone());
        // Waits for readers that took the lock before the failure was set.
        drop(self.state.write().unwrap_or_else(PoisonError::into_inner));
        self.applied.close();
        self.proposals.end();
    }
}
