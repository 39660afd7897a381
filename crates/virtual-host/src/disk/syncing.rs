//! Syncs take time. A sync takes effect when it is due, even if its process ends before it gets the result.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::change::{DiskChange, FileId};
use super::inner::DiskInner;
use super::sim_disk::SimDisk;

/// What a sync makes durable.
pub(super) enum SyncTarget {
    File(FileId),
    Dir(Arc<Path>),
    /// A new directory and its parents.
    NewDir(Arc<Path>),
}

/// A sync that is not finished.
pub(super) struct PendingSync {
    due: Instant,
    /// Later changes are not covered.
    upto: u64,
    error: Option<io::Error>,
    target: SyncTarget,
}

/// Waits for a [`PendingSync`]. Dropping it cancels the sync.
pub(super) struct SyncHandle<'a> {
    disk: &'a SimDisk,
    id: u64,
    generation: u64,
    duration: Duration,
}

impl DiskInner {
    /// Begins a sync that will fail with `error`, or succeed.
    pub(super) fn begin_sync<'a>(
        &mut self,
        disk: &'a SimDisk,
        target: SyncTarget,
        error: Option<io::Error>,
    ) -> SyncHandle<'a> {
        let least = self.sync_time.start();
        let most = self.sync_time.end();
        let nanos = |time: &Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let duration = self.random.u64(nanos(least)..=nanos(most).max(nanos(least)));
        let duration = Duration::from_nanos(duration);
        self.syncs_begun += 1;
        let id = self.syncs_begun;
        let upto = self.state.seq;
        let due = Instant::now() + duration;
        self.syncs.insert(id, PendingSync { due, upto, error, target });
        SyncHandle { disk, id, generation: self.generation, duration }
    }

    /// Finishes the syncs that are due, in their order, and cancels the others.
    pub(super) fn finish_syncs(&mut self) {
        let now = Instant::now();
        let mut due: Vec<_> = std::mem::take(&mut self.syncs).into_iter().collect();
        due.retain(|(_, sync)| sync.due <= now);
        due.sort_by_key(|(id, sync)| (sync.due, *id));
        for (_, sync) in due {
            // The process that would get the result has ended.
            drop(self.finish_sync(sync));
        }
    }

    fn finish_sync(&mut self, sync: PendingSync) -> io::Result<()> {
        let PendingSync { upto, error, target, .. } = sync;
        let succeeded = error.is_none();
        match target {
            SyncTarget::File(file) => {
                self.perform(DiskChange::Synced { file, upto, succeeded });
                self.counts.syncs += u64::from(succeeded);
                self.counts.failed_syncs += u64::from(!succeeded);
            }
            SyncTarget::Dir(dir) => {
                self.perform(DiskChange::DirSynced { dir, upto, succeeded });
                self.sweep();
                self.counts.dir_syncs += u64::from(succeeded);
                self.counts.failed_syncs += u64::from(!succeeded);
            }
            SyncTarget::NewDir(dir) => self.perform(DiskChange::DirMade(dir)),
        }
        error.map_or(Ok(()), Err)
    }
}

impl SyncHandle<'_> {
    /// Waits for the sync of `path` and returns its result.
    pub(super) async fn finish(self, path: &Path) -> io::Result<()> {
        if !self.duration.is_zero() {
            tokio::time::sleep(self.duration).await;
        }
        let mut inner = self.disk.inner.lock();
        inner.check_generation(self.generation, path)?;
        let sync = inner.syncs.remove(&self.id);
        sync.map_or(Ok(()), |sync| inner.finish_sync(sync))
    }
}

impl Drop for SyncHandle<'_> {
    fn drop(&mut self) {
        self.disk.inner.lock().syncs.remove(&self.id);
    }
}
