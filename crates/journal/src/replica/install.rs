//! Installs a snapshot from another node on a replica on disk. Its pieces were received and
//! verified before.

use std::sync::Arc;

use catga_engine::Engine;
use catga_vocabulary::{Fault, FaultCode};

use super::checkpoint::RETRY_INTERVAL;
use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use super::state::ReplicaState;
use crate::LogSnapshot;
use crate::storage::checkpoint::{DurableState, InstalledPieces, Manifest, storage_fault};
use crate::storage::segment::SegmentError;

/// Installs `snapshot`. It is durable on return, since the log below it is then dropped.
pub(super) async fn install(
    shared: &Arc<ReplicaShared>,
    snapshot: &LogSnapshot,
) -> Result<(), Fault> {
    let disk = shared.disk()?;
    let (index, limits) = shared.read(|state| (state.index, state.engine.limits()))?;
    if snapshot.upto <= index {
        // A restart begins with the local checkpoint, which the log's snapshot only names.
        return Ok(());
    }
    let manifest = read(shared, snapshot)?;
    let _no_rebuild = disk.index_repair.exclusive.lock().await;
    let _pieces = disk.staging.exclusive().await;
    let _guard = disk.write_lock.lock().await;
    let current = shared.durable()?;
    let engine = loop {
        match disk.staging.engine(&manifest) {
            Err(error) if error.is_temporary() => wait(shared, disk, &error).await?,
            read => break read.map_err(storage_fault)?,
        }
    };
    let restored = Engine::restore(&engine, limits).map_err(|error| {
        let message = format!("cannot decode the engine of the snapshot: {error}");
        Fault::new(FaultCode::Unreadable, message)
    })?;
    shared.check_engine_version(restored.version())?;
    if restored.offset() != manifest.offset() {
        return Err(unreadable("the offset of its engine differs from that of its history"));
    }
    let mut installed = InstalledPieces::default();
    let taken: DurableState = loop {
        match disk.staging.install_snapshot(&manifest, &current, &mut installed).await {
            Err(error) if error.is_temporary() => wait(shared, disk, &error).await?,
            taken => break taken.map_err(storage_fault)?,
        }
    };
    let own = loop {
        let write =
            disk.checkpoints.write(shared.incarnation, manifest.index, engine.clone(), &taken);
        match write.await {
            Err(error) if error.is_temporary() => wait(shared, disk, &error).await?,
            written => break written.map_err(storage_fault)?,
        }
    };
    let state = ReplicaState::new(shared.incarnation, Some(manifest.index), restored, Some(taken));
    shared.replace(state)?;
    // The task that verifies the index waits for doubts about the former one.
    current.index.doubts().notify_one();
    disk.snapshot_installed(own);
    disk.staging.clear();
    tracing::info!(
        node = %shared.node, offset = %manifest.offset(), "installed a snapshot from another node"
    );
    Ok(())
}

/// Waits before a retry after a temporary error.
async fn wait(
    shared: &ReplicaShared,
    disk: &ReplicaDisk,
    error: &SegmentError,
) -> Result<(), Fault> {
    tracing::warn!(node = %shared.node, %error, "cannot install a snapshot yet; retrying");
    disk.host.sleep(RETRY_INTERVAL).await;
    shared.check_running()
}

pub(super) fn read(shared: &ReplicaShared, snapshot: &LogSnapshot) -> Result<Manifest, Fault> {
    let manifest = Manifest::decode(&snapshot.data);
    let manifest = manifest.ok_or_else(|| unreadable("unknown manifest format"))?;
    if Some(manifest.index) != snapshot.upto {
        return Err(unreadable("its manifest has another log index"));
    }
    if manifest.incarnation != shared.incarnation {
        return Err(unreadable("it belongs to another incarnation of the journal"));
    }
    Ok(manifest)
}

#[cold]
fn unreadable(what: &str) -> Fault {
    Fault::new(FaultCode::Unreadable, format!("cannot install the snapshot: {what}"))
}
