//! Checkpoints. The applied state is frozen under a briefly held lock, and written in the background.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Engine, MemoryState};
use catga_host::timeout;
use catga_vocabulary::{Fault, Offset};
use tokio::sync::oneshot;

use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use super::state::ReplicaState;
use super::{faults, index_repair, summarizer};
use crate::observed;
use crate::storage::checkpoint::{DurableState, Manifest, storage_fault};
use crate::storage::heads::{Memtable, is_expired_key};
use crate::storage::history::History;
use crate::storage::segment::SegmentError;
use crate::{LogIndex, LogSnapshot, PendingSnapshot};

/// How long a checkpoint or an install waits before it retries for disk space.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

struct PendingCheckpoint {
    /// Without the heads, which the index stores.
    engine: Engine<MemoryState>,
    index: LogIndex,
    offset: Offset,
}

/// The history and the memtable that one checkpoint froze.
type FrozenLayer = (Arc<History>, Arc<Memtable>);

/// Freezes the state. The checkpoint is durable when the snapshot is built.
pub(super) fn begin(shared: &Arc<ReplicaShared>) -> Result<PendingSnapshot, Fault> {
    let disk = shared.disk()?;
    let mut state = shared.write()?;
    let state = &mut *state;
    let Some(index) = state.index else {
        // Nothing was ever applied, so there is nothing to write.
        return Ok(LogSnapshot { upto: None, data: Bytes::new() }.into());
    };
    let offset = state.engine.offset();
    let empty = History::new(shared.incarnation, offset);
    let history = Arc::new(std::mem::replace(&mut state.history, empty));
    state.engine.state_mut().freeze();
    state.frozen.push(history);
    let engine = state.engine.without_heads();
    disk.checkpoint_started();
    let pending = PendingCheckpoint { engine, index, offset };
    let (done, written) = oneshot::channel();
    let host = Arc::clone(&disk.host);
    let shared = Arc::clone(shared);
    let write = async move {
        let result = write(&shared, pending).await;
        // The receiver is gone if the log dropped the snapshot.
        let _ = done.send(result);
    };
    // Not behind other threads: memory grows with each entry that is applied before the checkpoint ends.
    drop(host.spawn_thread("checkpoint", Box::pin(write)));
    Ok(PendingSnapshot::new(Some(index), async {
        let gone = || Fault::internal("the checkpoint was cancelled");
        written.await.unwrap_or_else(|_| Err(gone()))
    }))
}

/// Encodes the engine, with the faults that failpoints inject.
fn encoded(engine: &Engine<MemoryState>) -> Bytes {
    #[cfg(feature = "failpoints")]
    {
        use crate::failpoints::Failpoint;
        let mut engine = engine.clone();
        if Failpoint::DedupNotInSnapshot.is_active() {
            engine.forget_what_counted();
            return engine.checkpoint();
        }
        if Failpoint::WallNotInSnapshot.is_active() {
            engine.forget_wall();
            return engine.checkpoint();
        }
    }
    engine.checkpoint()
}

/// Writes all frozen layers up to the offset of `pending`.
async fn write(shared: &ReplicaShared, pending: PendingCheckpoint) -> Result<Bytes, Fault> {
    let disk = shared.disk()?;
    loop {
        if let Some(manifest) = try_write(shared, &pending).await? {
            return Ok(manifest);
        }
        // The repair needs the write lock, so the checkpoint waits without it.
        loop {
            let closed = shared.applied.reach(Offset(u64::MAX));
            if let Ok(false) = timeout(&*disk.host, RETRY_INTERVAL, closed).await {
                return Err(faults::shutting_down());
            }
            if !shared.archive()?.is_tail_reported() {
                break;
            }
        }
    }
}

/// Returns the manifest of the checkpoint. None if the last segment is corrupt: it cannot be appended to until another
/// node's copy replaces it.
async fn try_write(
    shared: &ReplicaShared,
    pending: &PendingCheckpoint,
) -> Result<Option<Bytes>, Fault> {
    let disk = shared.disk()?;
    let guard = disk.write_lock.lock().await;
    if shared.archive()?.is_corrupt() {
        return Ok(None);
    }
    if disk.newest().is_some_and(|newest| newest.index > pending.index) {
        // A newer snapshot was installed meanwhile, which replaced the frozen layers.
        return Ok(Some(Bytes::new()));
    }
    let (layers, durable) = shared.read(|state| state.layers(pending.offset))?;
    let durable = durable.ok_or_else(faults::no_disk)?;
    let engine = encoded(&pending.engine);
    observed::show(|observer| observer.checkpoint(&shared.node, pending.index, &engine));
    let (new, manifest) = loop {
        let engine = engine.clone();
        let written =
            write_layers(&layers, &durable, (pending, engine), disk, shared.incarnation).await;
        match written {
            Err(error) if error.is_temporary() => {
                // The log continues without a checkpoint, until its disk or the backlog is full.
                tracing::warn!(node = %shared.node, %error, "cannot write a checkpoint; retrying");
                disk.set_checkpoint_fault(Some(storage_fault(error)));
                disk.checkpoints.remove_others(&durable);
                disk.host.sleep(RETRY_INTERVAL).await;
                shared.check_running()?;
            }
            Err(error) if durable.archive.report_lost_tail(&error) => {
                // An earlier attempt may have found the disk full.
                disk.set_checkpoint_fault(None);
                return Ok(None);
            }
            written => {
                disk.set_checkpoint_fault(None);
                break written.map_err(storage_fault)?;
            }
        }
    };
    for (history, _) in &layers {
        summarizer::add_written(disk, history).await;
    }
    let count = layers.len();
    let replaced = shared.write().map(|mut state| {
        let state = &mut *state;
        let former = state.frozen.drain(..count.min(state.frozen.len())).collect::<Vec<_>>();
        let heads = state.engine.state_mut().replace_frozen(count, new.index.clone());
        (former, heads, state.durable.replace(new))
    })?;
    // Dropped outside of the lock, since freeing them is slow.
    drop((replaced, layers, durable, engine));
    disk.checkpoint_finished(manifest.clone());
    // This takes longest, and the next layer fills meanwhile. So it comes after the frozen ones are freed. A stop would
    // throw an incomplete merge away.
    if disk.check_open().is_ok()
        && let Err(fault) = continue_merge(shared, disk, pending.engine.time_ms()).await
    {
        tracing::warn!(node = %shared.node, %fault, "compaction of the index failed; retrying later");
    }
    let data = disk.newest().unwrap_or(manifest).encode();
    drop(guard);
    disk.staging.clear_unless_newer(pending.index).await;
    Ok(Some(data))
}

/// Advances the large merge of the index. A complete output enters the newest checkpoint at once, since a quiet node
/// may not write another.
async fn continue_merge(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    time_ms: u64,
) -> Result<(), Fault> {
    let durable = shared.durable()?;
    let is_expired = |key: &[u8], value: &[u8]| is_expired_key(key, value, time_ms);
    let merged = durable.index.continue_merge(&is_expired).await.map_err(storage_fault)?;
    let Some(index) = merged else { return Ok(()) };
    let merged = DurableState::new(durable.archive, index);
    index_repair::replace_index(shared, disk, &merged).await?;
    disk.checkpoints.remove_others(&merged);
    Ok(())
}

async fn write_layers(
    layers: &[FrozenLayer],
    durable: &DurableState,
    (pending, engine): (&PendingCheckpoint, Bytes),
    disk: &ReplicaDisk,
    incarnation: u64,
) -> Result<(DurableState, Manifest), SegmentError> {
    disk.checkpoints.remove_rejected().await?;
    let records = layers.iter().flat_map(|(history, _)| history.records()).map(Ok);
    let archive = durable.archive.append(records).await?;
    let changes =
        Memtable::merge(&layers.iter().map(|(_, memtable)| &**memtable).collect::<Vec<_>>());
    let time_ms = pending.engine.time_ms();
    let is_expired = |key: &[u8], value: &[u8]| is_expired_key(key, value, time_ms);
    let index = durable.index.with_changes_expiring(changes, &is_expired).await?;
    let new = DurableState::new(archive, index);
    let manifest = disk.checkpoints.write(incarnation, pending.index, engine, &new).await?;
    Ok((new, manifest))
}

impl ReplicaState {
    /// The frozen layers up to `offset`, oldest first, and the durable state below.
    fn layers(&self, offset: Offset) -> (Vec<FrozenLayer>, Option<DurableState>) {
        let layers = self.frozen.iter().zip(self.engine.state().frozen());
        let due = layers.take_while(|(history, _)| history.offset() <= offset);
        (
            due.map(|(one, other)| (one.clone(), other.clone())).collect::<Vec<_>>(),
            self.durable.clone(),
        )
    }
}
