use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_journal::LogIndex;
use catga_vocabulary::Fault;
use openraft::async_runtime::Select2;
use openraft::errors::Fatal;
use openraft::{AsyncRuntime, LogIdOptionExt};

use crate::raft::errors::stopped;
use crate::{LogId, Raft, Rt, TypeConfig};

/// openraft ignores the request for a snapshot while it builds an earlier one, so the request is repeated this often.
const REPEAT_AFTER: Duration = Duration::from_millis(100);

/// Makes snapshots, and purges the log below them.
pub(crate) struct LogTrimmer {
    pub(crate) raft: Raft,
    /// How long a purge waits for its snapshot.
    pub(crate) timeout: Duration,
}

impl LogTrimmer {
    /// Makes a snapshot of the applied entries. Gives up once the log `is_stopped`.
    pub(crate) async fn make_snapshot(&self, is_stopped: &AtomicBool) -> Result<(), Fault> {
        let applied = self.raft.watch_apply_progress().get();
        let mut snapshots = self.raft.watch_snapshot_progress();
        let covers = move |last: &Option<LogId>| last.index() >= applied.index();
        while !covers(&snapshots.get()) {
            self.raft.trigger().snapshot().await.map_err(stopped)?;
            let built = snapshots.wait_until(covers);
            match Rt::select2(built, Rt::sleep(REPEAT_AFTER)).await {
                Select2::First(Ok(_)) => break,
                Select2::First(Err(_)) => return Err(stopped(Fatal::<TypeConfig>::Stopped)),
                Select2::Second(()) => {}
            }
            if is_stopped.load(Ordering::Acquire) {
                return Err(Fault::internal("the log stopped before its snapshot was made"));
            }
        }
        Ok(())
    }

    /// Purges the log up to `upto`, after a snapshot that covers it.
    pub(crate) async fn purge(&self, upto: LogIndex) -> Result<(), Fatal<TypeConfig>> {
        let applied = self.raft.watch_apply_progress().get();
        let upto = applied.index().min(Some(upto.index));
        let mut snapshots = self.raft.watch_snapshot_progress();
        let covers = move |last: &Option<LogId>| last.index() >= upto;
        if !covers(&snapshots.get()) {
            self.raft.trigger().snapshot().await?;
            // An earlier snapshot may still be in progress. If this one takes too long, the next
            // trim purges.
            let built = snapshots.wait_until(covers);
            Rt::select2(built, Rt::sleep(self.timeout)).await;
        }
        match upto {
            // openraft never purges beyond the snapshot.
            Some(upto) => self.raft.trigger().purge_log(upto).await,
            None => Ok(()),
        }
    }
}
