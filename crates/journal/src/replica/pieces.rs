use std::sync::{Arc, Weak};

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode};

use super::disk::ReplicaDisk;
use super::install;
use super::shared::ReplicaShared;
use crate::storage::checkpoint::{OutgoingPieces, storage_fault};
use crate::{Incoming, LogSnapshot, Outgoing, RestorePoint, SnapshotChunks};

/// Transfers the snapshot pieces and history segments of a replica on disk. The weak reference lets
/// the replica shut down meanwhile.
pub(super) struct ReplicaChunks(Weak<ReplicaShared>);

impl ReplicaChunks {
    pub(super) fn of(shared: &Arc<ReplicaShared>) -> Self {
        Self(Arc::downgrade(shared))
    }

    pub(super) fn shared(&self) -> Result<Arc<ReplicaShared>, Fault> {
        let shared = self.0.upgrade();
        shared.ok_or_else(|| Fault::new(FaultCode::ShuttingDown, "the replica has shut down"))
    }
}

impl SnapshotChunks for ReplicaChunks {
    fn open(&self, snapshot: &LogSnapshot) -> Result<Box<dyn Outgoing>, Fault> {
        let shared = self.shared()?;
        let disk = shared.disk()?;
        check_restore_is_recorded(disk)?;
        let checkpoints = disk.checkpoints.clone();
        if snapshot.upto.is_none() {
            return Ok(Box::new(OutgoingPieces::none(checkpoints, snapshot.clone())));
        }
        // From here on, no compression changes the length of a file.
        let _pin = checkpoints.pin_segments();
        // The manifest of an installed snapshot names the files of the node that it came from.
        let own = disk.newest().filter(|newest| Some(newest.index) == snapshot.upto);
        let manifest = match own {
            Some(own) => own,
            None => {
                let mut older = install::read(&shared, snapshot)?;
                shared.archive()?.measure(&mut older.archive).map_err(storage_fault)?;
                older
            }
        };
        let index = shared.durable()?.index;
        let opened = OutgoingPieces::open(checkpoints, &manifest, index).map_err(storage_fault)?;
        Ok(Box::new(opened))
    }

    fn receive(
        &self,
        snapshot: LogSnapshot,
        source: u64,
    ) -> BoxFuture<'static, Result<Box<dyn Incoming>, Fault>> {
        let shared = self.shared();
        Box::pin(async move {
            let shared = shared?;
            let disk = shared.disk()?;
            let (index, durable) = shared.read(|state| (state.index, state.durable.clone()))?;
            let durable = durable.ok_or_else(super::faults::no_disk)?;
            let manifest =
                if snapshot.upto > index { Some(install::read(&shared, &snapshot)?) } else { None };
            let incoming = disk.staging.receive(manifest.as_ref(), source, &durable).await;
            Ok(Box::new(incoming.map_err(storage_fault)?) as Box<dyn Incoming>)
        })
    }
}

fn check_restore_is_recorded(disk: &ReplicaDisk) -> Result<(), Fault> {
    let Some(dir) = &disk.restore_point_dir else { return Ok(()) };
    match RestorePoint::read(&*disk.options.files, dir).map_err(storage_fault)? {
        None => Ok(()),
        Some(_) => Err(Fault::new(
            FaultCode::LogUnavailable,
            "the restored node has not completed a start with a release that reads all events",
        )),
    }
}
