//! Backs up a running replica.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::{BoxFuture, Host, timeout};
use catga_vocabulary::{Fault, FaultCode, Offset, Timestamp};
use tokio::sync::oneshot;

use super::checkpoint::RETRY_INTERVAL;
use super::checkpointer::LOG_DELAY;
use super::dyn_log::DynLog;
use super::shared::ReplicaShared;
use super::{compressor, faults, index_repair, reads};
use crate::storage::checkpoint::backups::{AddedBackup, BackupOrigin, BackupStore};
use crate::storage::checkpoint::{Manifest, OutgoingPieces};
use crate::{Backup, BackupError, Backups};

/// The maximum number of attempts. A backup is retried if a piece is corrupt or a repair has changed it, or if
/// another backup has taken its number.
const ATTEMPTS: u32 = 5;

/// The time for a repair from another node before the next attempt.
const REPAIR_TIME: Duration = Duration::from_secs(1);

/// Starts a backup of everything up to `from` at least. Only a shutdown of the replica cancels it.
pub(super) fn backup(
    log: Weak<dyn DynLog>,
    shared: &Arc<ReplicaShared>,
    into: Backups,
    from: Offset,
) -> BoxFuture<'static, Result<Backup, BackupError>> {
    let host = shared.disk.as_ref().map(|disk| Arc::clone(&disk.host));
    let shared = Arc::downgrade(shared);
    Box::pin(async move {
        let host = host.ok_or(BackupError::NoDisk)?;
        let source = BackupSource { log, shared, host: Arc::clone(&host) };
        let (done, made) = oneshot::channel();
        let task = async move {
            let (made, unswept) = match source.back_up(&into, from).await {
                Ok((backup, unswept)) => (Ok(backup), unswept),
                Err(error) => (Err(error), None),
            };
            // The receiver is gone if the caller was dropped.
            let _ = done.send(made);
            if let Some((store, added)) = unswept {
                source.sweep(&store, &added).await;
            }
        };
        drop(host.spawn_behind("backup", Box::pin(task)));
        made.await.unwrap_or_else(|_| Err(Fault::internal("the backup was cancelled").into()))
    })
}

/// The replica to back up. Weak references let it shut down meanwhile.
struct BackupSource {
    log: Weak<dyn DynLog>,
    shared: Weak<ReplicaShared>,
    host: Arc<dyn Host>,
}

impl BackupSource {
    /// Returns the backup, and what a sweep needs that the caller should not wait for.
    async fn back_up(
        &self,
        into: &Backups,
        from: Offset,
    ) -> Result<(Backup, Option<(BackupStore, AddedBackup)>), BackupError> {
        let begun = Timestamp::from_millis(self.host.wall_ms());
        let store = BackupStore::make(&self.host.files(), into).await?;
        let _lock = store.lock()?;
        let added = Box::pin(self.add(&store, into, from, begun)).await?;
        let removed = added.remove_old(&store).await;
        // After a failed sync, a removed manifest may come back.
        let sweeps = added.is_sweep_due && removed.is_ok();
        self.note_removals(into.dir(), &added, removed);
        if sweeps && added.sweeps_behind(&store) {
            return Ok((added.backup.clone(), Some((store, added))));
        }
        if sweeps {
            self.sweep(&store, &added).await;
        }
        Ok((added.backup, None))
    }

    async fn sweep(&self, store: &BackupStore, added: &AddedBackup) {
        let check_cancelled = || upgrade(&self.shared).map(drop);
        let swept = added.sweep(store, self.host.wall_ms(), &check_cancelled).await;
        // Noted apart, so that the backups between two sweeps do not hide their failures.
        self.note_removals(&store.pieces_dir(), added, swept);
    }

    fn note_removals(&self, dir: &Path, added: &AddedBackup, removed: Result<(), BackupError>) {
        if let Ok(shared) = upgrade(&self.shared)
            && let Some(disk) = &shared.disk
        {
            let removed = removed.map_err(|error| error.to_string());
            disk.checkpoints.removals.note(dir, Some(added.backup.at), removed);
        }
    }

    async fn add(
        &self,
        store: &BackupStore,
        into: &Backups,
        mut from: Offset,
        begun: Timestamp,
    ) -> Result<AddedBackup, BackupError> {
        let check_cancelled = || upgrade(&self.shared).map(drop);
        let mut attempts_left = ATTEMPTS;
        loop {
            attempts_left -= 1;
            let (mut manifest, pieces, origin) = self.checkpoint(from, begun).await?;
            if let Some(point) = into.restore_point
                && (point.to, point.upto) == (manifest.incarnation, manifest.offset().0)
            {
                manifest.incarnation = point.from;
            }
            match store.add(pieces, manifest, &origin, &check_cancelled).await {
                Ok(added) => {
                    let Backup { number, position, new_pieces, new_bytes, .. } = added.backup;
                    let node = &origin.node;
                    tracing::info!(%node, number, %position, new_pieces, new_bytes, "backed up");
                    if let Some((log, bookmark)) = self.log.upgrade().zip(origin.bookmark) {
                        log.note_backup(into.dir(), bookmark);
                    }
                    return Ok(added);
                }
                Err(BackupError::InUse { .. }) if attempts_left > 0 => {
                    // The other backup may have later effects.
                    self.host.sleep(REPAIR_TIME).await;
                    from = from.max(upgrade(&self.shared)?.applied.get());
                }
                Err(BackupError::Journal(fault)) if attempts_left > 0 && is_retryable(&fault) => {
                    tracing::warn!(node = %origin.node, %fault, "backup failed; retrying");
                    self.host.sleep(REPAIR_TIME).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes a checkpoint.
    ///
    /// # Errors
    /// When the checkpoint fails or is blocked, for example by a full disk.
    async fn make_checkpoint(&self) -> Result<(), BackupError> {
        let Some(log) = self.log.upgrade() else { return Err(faults::shutting_down().into()) };
        let mut snapshot = log.snapshot();
        loop {
            if let Ok(made) = timeout(&*self.host, RETRY_INTERVAL, &mut snapshot).await {
                return Ok(made?);
            }
            if let Some(fault) = upgrade(&self.shared)?.disk()?.checkpoint_fault() {
                return Err(fault.into());
            }
        }
    }

    /// Opens a durable checkpoint that covers everything up to `from`.
    async fn checkpoint(
        &self,
        from: Offset,
        begun: Timestamp,
    ) -> Result<(Manifest, OutgoingPieces, BackupOrigin), BackupError> {
        loop {
            let shared = upgrade(&self.shared)?;
            let disk = shared.disk()?;
            if index_repair::is_due(&shared) {
                if let Some(fault) = disk.index_repair.fault() {
                    return Err(fault.into());
                }
                drop(shared);
                self.host.sleep(REPAIR_TIME).await;
                continue;
            }
            {
                // The lock keeps files from being removed until they are open.
                let lock = timeout(&*self.host, RETRY_INTERVAL, disk.write_lock.lock()).await;
                let Ok(_guard) = lock else {
                    match disk.checkpoint_fault() {
                        Some(fault) => return Err(fault.into()),
                        None => continue,
                    }
                };
                compressor::trim_tail(&shared, disk).await?;
                if let Some(newest) = disk.newest().filter(|newest| newest.offset() >= from) {
                    let index = shared.durable()?.index;
                    let opened =
                        match OutgoingPieces::open(disk.checkpoints.clone(), &newest, index) {
                            Err(_) if index_repair::is_due(&shared) => continue,
                            opened => opened?,
                        };
                    let log = self.log.upgrade().ok_or_else(faults::shutting_down)?;
                    let origin = BackupOrigin {
                        cluster: disk.options.cluster.clone(),
                        node: shared.node.clone(),
                        begun,
                        at: Timestamp::from_millis(self.host.wall_ms()),
                        bookmark: log.bookmark(newest.index)?,
                        // The copy of a corrupt record fails, and is repeated after its repair.
                        stamp: reads::stamp(&shared, newest.offset()).unwrap_or_default(),
                    };
                    return Ok((newest, opened, origin));
                }
            }
            if shared.read(|state| state.index)?.is_none() {
                return Err(BackupError::Nothing);
            }
            drop(shared);
            self.make_checkpoint().await?;
            // The log may not know yet what its applier has applied.
            self.host.sleep(LOG_DELAY).await;
        }
    }
}

/// The replica, unless it is shutting down.
fn upgrade(shared: &Weak<ReplicaShared>) -> Result<Arc<ReplicaShared>, Fault> {
    let shared = shared.upgrade().filter(|shared| !shared.applied.is_closed());
    shared.ok_or_else(faults::shutting_down)
}

/// True if the next checkpoint, or the same one after a repair, may be intact.
fn is_retryable(fault: &Fault) -> bool {
    use FaultCode::{HistoryDamaged, Overloaded, Unreadable};
    matches!(fault.code(), HistoryDamaged | Overloaded | Unreadable)
}
