use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host, timeout};
use catga_journal::{
    AppendError, AppendRejection, Applier, Guarantees, Leadership, Log, LogIndex, Role, Survives,
};
use catga_vocabulary::Fault;
use futures_util::future::join;
use openraft::LogIdOptionExt;
use openraft::storage::RaftLogStorage;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Mutex, Notify, mpsc, oneshot};

use super::committer::{Committer, CommitterRequest, CommitterStatus, SingleNodeError};
use crate::raft::batch::log_index;
use crate::raft::errors::stopped;
use crate::{LogProgress, LogStorage, Node, Options, Snapshot, Store};

/// Appends are serial if a sync takes no longer than this. With a slower one, a wait for more callers pays.
const QUICK_SYNC_MAX: Duration = Duration::from_micros(500);

/// The log of a node without peers. It leads from its start to its stop.
///
/// One thread batches, writes, syncs, applies and answers each entry. [`RaftLog`](crate::RaftLog) uses the same file format.
pub struct SingleNodeLog {
    host: Arc<dyn Host>,
    options: Options,
    leadership: Leadership,
    store: Store<LogStorage>,
    requests: mpsc::Sender<CommitterRequest>,
    /// Takes the batcher to the thread of the writer.
    batcher: parking_lot::Mutex<Option<oneshot::Sender<BoxFuture<'static, ()>>>>,
    status: Arc<CommitterStatus>,
    is_stopped: AtomicBool,
    /// Notified by each append, so that an idle node needs no timer to notice a stalled disk.
    appended: Notify,
    /// Held while a snapshot is made.
    snapshot_lock: Mutex<()>,
}

impl SingleNodeLog {
    /// Starts `node` from the state in `store`, and delivers to `applier` the entries that it
    /// lacks. Of `options`, the id and the limits of appends apply.
    ///
    /// # Errors
    /// See [`SingleNodeError`]. The caller closes the store then.
    ///
    /// # Cancel safety
    /// Dropping the future fails the writes that wait for disk space.
    pub async fn open(
        host: &Arc<dyn Host>,
        options: Options,
        node: Node,
        store: Store<LogStorage>,
        applier: Box<dyn Applier>,
    ) -> Result<Self, SingleNodeError> {
        let (requests, queue) = mpsc::channel(options.pending_max);
        let status = Arc::<CommitterStatus>::default();
        let mut committer = Committer::new(options.id, store.clone(), applier, Arc::clone(&status));
        let (batcher, sent_batcher) = oneshot::channel::<BoxFuture<'static, ()>>();
        let mut log = Self {
            host: Arc::clone(host),
            options,
            leadership: Leadership { term: 0, role: Role::Leader, leader: Some(node.name.clone()) },
            store,
            requests,
            batcher: parking_lot::Mutex::new(Some(batcher)),
            status,
            is_stopped: AtomicBool::new(false),
            appended: Notify::new(),
            snapshot_lock: Mutex::default(),
        };
        let (started, term) = oneshot::channel();
        log.store.log.spawn_beside_writer(Box::pin(async move {
            let term = committer.start(node).await;
            let runs = term.is_ok();
            if started.send(term).is_ok() && runs {
                let batcher = async {
                    if let Ok(batcher) = sent_batcher.await {
                        batcher.await;
                    }
                };
                // The committer first, so that the batcher sees its answers in the same poll.
                join(committer.run(queue), batcher).await;
            }
        }));
        log.leadership.term = term.await.map_err(|_| log.why_stopped())??;
        Ok(log)
    }

    /// The progress of the log.
    pub async fn progress(&self) -> LogProgress {
        let snapshot = self.store.snapshots.load().await.ok().flatten();
        LogProgress {
            last: self.store.log.last().index(),
            applied: self.status.applied().index(),
            snapshot: snapshot.and_then(|snapshot| snapshot.meta.last_log_id.index()),
            purged: self.store.log.purged().index(),
        }
    }

    fn is_running(&self) -> bool {
        !self.is_stopped.load(Ordering::Acquire)
            && !self.requests.is_closed()
            && self.status.failure.borrow().is_none()
    }

    #[cold]
    fn why_stopped(&self) -> Fault {
        let failure = self.status.failure.borrow().clone();
        failure.unwrap_or_else(|| stopped("its writer has ended"))
    }

    /// Warns if the writer waits for the disk for `answer_timeout`. Never returns.
    ///
    /// The timeout of an append cannot report that, since it is polled on the thread that is blocked.
    async fn warn_of_stalls(&self) {
        let limit = self.options.answer_timeout;
        loop {
            self.appended.notified().await;
            let mut busy = Duration::ZERO;
            loop {
                self.host.sleep(limit.saturating_sub(busy)).await;
                busy = self.store.log.busy_time();
                if busy.is_zero() {
                    break;
                }
                if busy >= limit {
                    tracing::warn!(?busy, "a write or sync of the log has not returned");
                    break;
                }
            }
        }
    }

    /// Makes a snapshot, unless the stored one covers the entry at `index`. A failure stops the log.
    async fn snapshot_upto(&self, index: Option<u64>) -> Result<(), Fault> {
        let _lock = self.snapshot_lock.lock().await;
        if self.progress().await.snapshot >= index {
            return Ok(());
        }
        let (answer, frozen) = oneshot::channel();
        self.requests
            .send(CommitterRequest::Freeze(answer))
            .await
            .map_err(|_| self.why_stopped())?;
        let frozen = frozen.await.map_err(|_| self.why_stopped())?;
        let saved = async {
            let (meta, pending) = frozen?;
            let snapshot = Snapshot { meta, snapshot: pending.build().await? };
            self.store.snapshots.save(snapshot).await.map_err(stopped)
        };
        saved.await.inspect_err(|fault| self.status.fail(fault.clone()))
    }
}

impl Log for SingleNodeLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        let reject = |why| Err(AppendError::Refused(why));
        let Options { entry_bytes_max: limit, answer_timeout, .. } = self.options;
        if entry.len() > limit {
            return reject(AppendRejection::TooLarge { limit });
        }
        if !self.is_running() {
            return reject(AppendRejection::Stopped);
        }
        if let Some((why, _)) = self.store.context.blocked() {
            return reject(why);
        }
        let (answer, applied) = oneshot::channel();
        match self.requests.try_send(CommitterRequest::Append(entry, answer)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => return reject(AppendRejection::Overloaded),
            Err(TrySendError::Closed(_)) => return reject(AppendRejection::Stopped),
        }
        self.appended.notify_one();
        let why = match timeout(&*self.host, answer_timeout, applied).await {
            Ok(Ok(index)) => return Ok(index),
            Ok(Err(_)) => self.why_stopped().to_string(),
            Err(_) => format!("the entry was not synced and applied within {answer_timeout:?}"),
        };
        Err(AppendError::InDoubt(why))
    }

    fn spawn_batcher(&self, batcher: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        let Some(sender) = self.batcher.lock().take() else { return Some(batcher) };
        sender.send(batcher).err()
    }

    fn prefers_serial_appends(&self) -> bool {
        self.store.log.last_sync_time() <= QUICK_SYNC_MAX
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        match self.status.applied() {
            Some(applied) if self.is_running() => Ok(log_index(&applied)),
            _ => Err(self.why_stopped()),
        }
    }

    fn leadership(&self) -> Leadership {
        self.leadership.clone()
    }

    fn term(&self) -> u64 {
        self.leadership.term
    }

    async fn snapshot(&self) -> Result<(), Fault> {
        self.snapshot_upto(self.status.applied().index()).await
    }

    async fn trim(&self, upto: LogIndex) {
        let index = self.status.applied().index().min(Some(upto.index));
        let Some(last) = index.and_then(|index| self.store.log.log_id(index)) else { return };
        let purged = async {
            self.snapshot_upto(index).await?;
            self.store.log.clone().purge(last).await.map_err(stopped)
        };
        // After a failure, the next trim purges these entries too.
        if let Err(fault) = purged.await {
            tracing::debug!(%fault, ?upto, "the log was not trimmed");
        }
    }

    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        self.store.context.trim_limit(checkpoint, kept_bytes)
    }

    fn degraded(&self) -> Option<String> {
        self.store.context.degraded()
    }

    async fn failed(&self) -> Fault {
        let mut failure = self.status.failure.subscribe();
        tokio::select! {
            biased;
            _ = failure.wait_for(Option::is_some) => {}
            error = self.store.log.ended() => self.status.fail(stopped(error)),
            () = self.requests.closed() => {}
            () = self.warn_of_stalls() => {}
        }
        if self.is_stopped.load(Ordering::Acquire) {
            std::future::pending::<()>().await;
        }
        self.why_stopped()
    }

    fn synced_at(&self, index: LogIndex) -> Option<Duration> {
        self.store.log.synced_at(index.index)
    }

    fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        self.store.log.slow_syncs()
    }

    fn guarantees(&self) -> Guarantees {
        Guarantees::new("raft", Survives::PowerLoss)
    }

    async fn shutdown(&self) {
        self.is_stopped.store(true, Ordering::Release);
        drop(self.batcher.lock().take());
        self.store.context.stop_waiting();
        let (running, ended) = oneshot::channel();
        if self.requests.send(CommitterRequest::Stop(running)).await.is_ok() {
            _ = ended.await;
        }
        self.store.context.close().await;
    }
}

impl Drop for SingleNodeLog {
    /// The loop ends once its queue is drained, so its writes must not wait for disk space.
    fn drop(&mut self) {
        self.store.context.stop_waiting();
    }
}

catga_host::debug_fields!(SingleNodeLog { leadership, .. });
