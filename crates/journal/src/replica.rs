//! Builds a journal on any log: the batcher groups effects into entries, the engine decides them as
//! they are applied, and the history stores those that count.
//!
//! Effects go in; verdicts, events and records come out. `applier` applies the entries, `checkpointer` decides when
//! the state is written and the log trimmed, and `maintenance` runs compactions, summaries and the repair of the
//! index.

mod applier;
mod background;
mod backup;
mod batcher;
mod checkpoint;
mod checkpoint_backlog;
mod checkpointer;
mod clock;
mod commands;
mod compaction_plan;
mod compactor;
mod compressor;
mod disk;
mod dyn_log;
mod effect_search;
mod effect_waiters;
mod faults;
mod forgotten;
mod health;
mod history_scrub;
mod index_repair;
mod install;
mod journal;
mod leftover_callers;
mod maintenance;
mod options;
mod pieces;
mod proposals;
mod reads;
mod record_watches;
mod repair;
mod shared;
mod snapshot;
mod state;
mod stopped;
mod stream_landmarks;
mod stream_pages;
mod summarizer;
mod sweeper;
mod word_summaries;

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use catga_host::{BoxFuture, Host, Task};
use catga_vocabulary::Fault;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use self::batcher::{Batcher, QueuedEffect};
use self::checkpointer::Checkpointer;
use self::dyn_log::DynLog;
use self::maintenance::MaintenanceTasks;
use self::shared::ReplicaShared;
use crate::{Leadership, Log, Watermark};

pub use self::applier::ReplicaApplier;
pub use self::checkpoint_backlog::CheckpointBacklog;
pub use self::options::{CheckpointPace, DiskOptions, ReplicaOptions};
pub use self::stopped::{LogFiles, LogTail, StoppedBackup, StoppedLog, StoppedNode};

/// A [`Journal`](crate::Journal) over the log `L`. The engine and the history are in memory, or on
/// disk up to the last checkpoint and in memory from there.
///
/// Commits wait in a bounded queue. One task groups them into entries and appends these. The
/// verdicts come from this node's own apply, whatever the append returns. So when an append ends in
/// doubt, as after a lost leadership, the commit keeps waiting: the entry may still be applied
/// here. [`doubtful_max`](ReplicaOptions::doubtful_max) bounds the number of such commits, and the
/// caller's deadline bounds their time.
///
/// A panic in the engine or an undecodable entry stops the replica. Pending commits are then in
/// doubt, and reads and commits fail, so that no partially applied state is served.
pub struct Replica<L> {
    host: Arc<dyn Host>,
    log: Arc<L>,
    shared: Arc<ReplicaShared>,
    options: ReplicaOptions,
    /// Bounded by [`ReplicaOptions::queue_capacity`].
    queue: mpsc::Sender<QueuedEffect>,
    /// Stops the batcher; taken by the first shutdown.
    stop: Mutex<Option<oneshot::Sender<()>>>,
    /// Advances to 1 once the batcher has stopped.
    ended: Arc<Watermark>,
    checkpointer: Checkpointer,
    maintenance: MaintenanceTasks,
    /// Watches for a stopped log; aborted with the replica.
    watch: Mutex<Task>,
}

impl<L: Log> Replica<L> {
    /// Opens a log with the applier of a new replica, and starts to take commits.
    ///
    /// `open_log` gets the applier, to which the log delivers its entries at once.
    ///
    /// # Errors
    /// When `open_log` fails, or the last checkpoint cannot be read.
    ///
    /// # Cancel safety
    /// Dropping the future drops the partially opened log.
    pub async fn open<F>(
        host: Arc<dyn Host>,
        options: ReplicaOptions,
        open_log: impl FnOnce(ReplicaApplier) -> F,
    ) -> Result<Arc<Self>, Fault>
    where
        F: Future<Output = Result<L, Fault>>,
    {
        let opened = disk::open(&host, &options).await?;
        let shared = Arc::new(ReplicaShared::new(&host, &options, opened));
        shared.check_engine_version(shared.engine_version())?;
        let log = Arc::new(open_log(ReplicaApplier::new(Arc::clone(&shared))).await?);
        let dyn_log: Arc<dyn DynLog> = log.clone();
        let (queue, queued) = mpsc::channel(options.queue_capacity);
        let (stop, stopped) = oneshot::channel();
        let ended = Arc::new(Watermark::default());
        let batcher = Batcher::new(
            Arc::clone(&host),
            Arc::clone(&shared),
            Arc::clone(&dyn_log),
            options.clone(),
            queued,
            stopped,
        );
        // Stopped by `stop` or by the end of the queue; completes all pending commits either way.
        if let Some(task) = log.spawn_batcher(batcher.run(Arc::clone(&ended))) {
            drop(host.spawn("journal-batcher", task));
        }
        let checkpointer = Checkpointer::start(&host, &dyn_log, &shared);
        let maintenance = MaintenanceTasks::start(&host, &dyn_log, &shared);
        // Read before the task starts, so that it sees every later change.
        let leadership = dyn_log.leadership();
        let watch = watch(dyn_log, Arc::clone(&shared), leadership);
        let watch = Mutex::new(host.spawn("journal-watch", watch));
        Ok(Arc::new(Self {
            host,
            log,
            shared,
            options,
            queue,
            stop: Mutex::new(Some(stop)),
            ended,
            checkpointer,
            maintenance,
            watch,
        }))
    }

    /// The underlying log.
    pub fn log(&self) -> &Arc<L> {
        &self.log
    }
}

/// Counts leadership changes, and stops the replica when its log has stopped.
fn watch(
    log: Arc<dyn DynLog>,
    shared: Arc<ReplicaShared>,
    mut leadership: Leadership,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut failed = log.failed();
        loop {
            let stopped = {
                let mut changed = log.leadership_changed(&leadership);
                let either = poll_fn(|cx| match failed.as_mut().poll(cx) {
                    Poll::Ready(fault) => Poll::Ready(Some(fault)),
                    Poll::Pending => changed.as_mut().poll(cx).map(|()| None),
                });
                either.await
            };
            if let Some(fault) = stopped {
                return shared.fail(&fault);
            }
            leadership = log.leadership();
            shared.leadership_changes.advance(shared.leadership_changes.get().next());
        }
    })
}

impl<L> Drop for Replica<L> {
    fn drop(&mut self) {
        self.watch.get_mut().abort();
    }
}

impl<L> fmt::Debug for Replica<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica")
            .field("node", &self.options.node)
            .field("incarnation", &self.shared.incarnation)
            .field("applied", &self.shared.applied.get())
            .finish_non_exhaustive()
    }
}
