use std::fmt;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use catga_host::{AbortOnDrop, BoxFuture, Host, timeout};
use catga_journal::{
    AppendError, AppendRejection, Applier, Delivered, FillLevel, Guarantees, Leadership, Log,
    LogIndex, Survives,
};
use catga_vocabulary::Fault;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::apply::ApplyThread;
use crate::driver::Driver;
use crate::format::bookmark::Bookmark;
use crate::format::record::Point;
use crate::messages::DriverMessage;
use crate::peers::heartbeats;
use crate::pipeline::PendingAppend;
use crate::shared::{APPENDS_MAX, READS_MAX, Receivers, TapeShared};
use crate::{
    Courier, DataDir, Options, Peers, Store, cuts, election, faults, open, read_index, snapshots,
    watchdog,
};

/// The applied bytes from which a node without a data directory is degraded.
const MEMORY_BYTES_DEGRADED: u64 = 1 << 30;

/// A [`Log`] on a [`Tape`](crate::Tape) that all nodes of an application read.
///
/// The node whose claim counted last appends; the others reject entries. No quorum is needed: one node that reaches
/// the store is enough. [`open`](crate::open()) builds a journal on this log.
///
/// Dropping the log ends its tasks as a crash does.
pub struct TapeLog {
    shared: Arc<TapeShared>,
    dir: Option<DataDir>,
    /// Emptied by a shutdown.
    tasks: Mutex<Vec<AbortOnDrop>>,
}

impl TapeLog {
    /// Opens the log for any applier, without a data directory. It reads the tape from its start,
    /// delivers the entries that `applier` lacks, and returns when it has reached the end.
    ///
    /// # Errors
    /// As [`open`](crate::open()).
    pub fn open(
        host: Arc<dyn Host>,
        store: Arc<dyn Store>,
        courier: Arc<dyn Courier>,
        options: Options,
        applier: Box<dyn Applier>,
    ) -> BoxFuture<'static, Result<Self, Fault>> {
        Box::pin(async move {
            let (shared, receivers) = TapeShared::new(host, store, Arc::clone(&courier), options);
            let opened = async {
                open::join(&shared, None).await?;
                Self::start(shared, receivers, applier, None, false).await
            };
            let opened = Box::pin(opened).await;
            if opened.is_err() {
                courier.close().await;
            }
            opened
        })
    }

    /// Starts the tasks, and waits until the node has caught up. `had_checkpoint` is true if an earlier process has
    /// left a checkpoint in `dir`.
    pub(crate) async fn start(
        shared: Arc<TapeShared>,
        receivers: Receivers,
        applier: Box<dyn Applier>,
        dir: Option<DataDir>,
        had_checkpoint: bool,
    ) -> Result<Self, Fault> {
        let host = &shared.host;
        let applied = applier.applied();
        let saved = dir.as_ref().map_or(Ok(None), |dir| dir.bookmark(applied))?;
        let bookmark = saved.unwrap_or_else(|| Bookmark::start_of(shared.genesis()));
        shared.checkpointed.store(bookmark.compare_from.place, Ordering::Release);
        shared.transfers.lock().pieces = applier.pieces();
        let reached = match &dir {
            Some(dir) => dir.open_applied_point().await?,
            None => Point::default(),
        };
        let has_former_state = had_checkpoint && shared.genesis().place(applied) > 0;
        let is_new = dir.is_some() && !has_former_state && reached.place == 0;
        shared.view().is_state_unused = is_new;
        let driver =
            Driver::new(Arc::clone(&shared), receivers.commands, &bookmark, applied, reached);
        let apply = ApplyThread {
            shared: Arc::clone(&shared),
            applier,
            dir: dir.clone(),
            restart: bookmark.clone(),
            next_restart: bookmark.clone(),
            latest: bookmark,
        };
        let tasks = [
            host.spawn_thread("apply", Box::pin(apply.run(receivers.work))),
            host.spawn("tape-driver", Box::pin(driver.run())),
            host.spawn("tape-heartbeats", Box::pin(heartbeats::run(Arc::clone(&shared)))),
            host.spawn("tape-election", Box::pin(election::run(Arc::clone(&shared)))),
            host.spawn("tape-watchdog", Box::pin(watchdog::run(Arc::clone(&shared)))),
        ];
        let log = Self { shared, dir, tasks: Mutex::new(tasks.map(AbortOnDrop).into()) };
        if let Err(fault) = log.caught_up().await {
            log.shutdown().await;
            return Err(fault);
        }
        if let Some(dir) = &log.dir
            && log.shared.lost.get().is_none()
        {
            dir.forget_loss();
        }
        // Exchange status with the peers before this node begins to serve.
        heartbeats::survey(&log.shared).await;
        if is_new && let Err(fault) = log.end_first_start().await {
            log.shutdown().await;
            return Err(fault);
        }
        Ok(log)
    }

    /// Waits until the cuts of the leader spare this node, since a cut beyond its state stops a node that has started.
    /// Until then, the driver fetches another snapshot after such a cut. A node that cannot reach the leader usually
    /// takes over.
    async fn end_first_start(&self) -> Result<(), Fault> {
        let shared = &*self.shared;
        let wait = shared.options.start_wait;
        let mut progress_at = shared.host.now();
        let mut needed_place = None;
        loop {
            if needed_place.is_none() {
                needed_place = cuts::ask_to_be_spared(shared).await;
            }
            if shared.state.lock().has_ended {
                return Err(shared.stopped());
            }
            {
                let mut view = shared.view();
                let has_read = needed_place.is_some_and(|place| place <= view.cursor.at.place);
                if has_read && !view.needs_snapshot {
                    view.is_state_unused = false;
                    return Ok(());
                }
                // Records keep arriving from a leader that this node cannot reach, and are no progress then.
                if needed_place.is_some() || view.needs_snapshot {
                    progress_at = progress_at.max(view.progress_at);
                }
                if shared.host.now().saturating_sub(progress_at) >= wait {
                    let why = if needed_place.is_none() && view.error.is_none() {
                        "the leader does not answer".to_owned()
                    } else {
                        shared.obstacle(&view)
                    };
                    return Err(faults::unavailable(format!("no progress for {wait:?}: {why}")));
                }
            }
            shared.host.sleep(shared.options.timing.heartbeat_interval).await;
        }
    }

    async fn caught_up(&self) -> Result<(), Fault> {
        let TapeShared { host, options, .. } = &*self.shared;
        loop {
            let deadline = self.shared.view().progress_at.saturating_add(options.start_wait);
            let wait = deadline.saturating_sub(host.now());
            if wait.is_zero() {
                let why = self.shared.obstacle(&self.shared.view());
                let wait = options.start_wait;
                return Err(faults::unavailable(format!("no progress for {wait:?}: {why}")));
            }
            let settled = self.shared.state_where(|state| state.is_ready || state.has_ended);
            match timeout(&**host, wait, settled).await {
                Ok(state) if state.has_ended => return Err(self.shared.stopped()),
                Ok(_) => return Ok(()),
                Err(_) => {}
            }
        }
    }

    /// The other nodes of the application.
    pub fn peers(&self) -> Peers {
        Peers::new(Arc::clone(&self.shared))
    }

    /// The applied entries that the store has lost, once the log has stopped for that reason. Excludes entries applied
    /// before the node's last start.
    pub fn lost_entries(&self) -> Vec<Delivered> {
        self.shared.lost.get().map(|loss| loss.entries.clone()).unwrap_or_default()
    }
}

impl Log for TapeLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        let TapeShared { host, options, append_permits, commands, .. } = &*self.shared;
        let refused = |rejection| Err(AppendError::Refused(rejection));
        if entry.len() > options.entry_bytes_max {
            return refused(AppendRejection::TooLarge { limit: options.entry_bytes_max });
        }
        if let Some(why) = self.unavailable() {
            return refused(AppendRejection::Unavailable(why));
        }
        let Ok(_permit) = Arc::clone(append_permits).try_acquire_owned() else {
            return refused(AppendRejection::Overloaded);
        };
        let (reply, result) = oneshot::channel();
        let deadline = host.now().saturating_add(options.timing.answer_timeout);
        let append =
            PendingAppend { entry, term: self.term(), deadline, reply, may_count: false, _permit };
        if commands.send(DriverMessage::Append(append)).is_err() {
            return refused(AppendRejection::Stopped);
        }
        let stopped =
            || AppendError::InDoubt("the log stopped before the entry was applied".into());
        result.await.unwrap_or_else(|_| Err(stopped()))
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        read_index::read_index(&self.shared).await
    }

    fn leadership(&self) -> Leadership {
        self.shared.state.lock().leadership.clone()
    }

    async fn leadership_changed(&self, known: &Leadership) {
        self.shared.state_where(|state| state.leadership != *known).await;
    }

    fn term(&self) -> u64 {
        self.shared.term.load(Ordering::Acquire)
    }

    async fn snapshot(&self) -> Result<(), Fault> {
        if self.dir.is_none() {
            return Ok(());
        }
        snapshots::make(&self.shared).await.map(drop)
    }

    async fn trim(&self, _upto: LogIndex) {
        // Other nodes may still need these records. The leader cuts by the checkpoints of all members.
    }

    async fn sync_applied(&self) -> Result<(), Fault> {
        match &self.dir {
            Some(dir) if self.guarantees().survives < Survives::Failover => {
                dir.sync_applied().await
            }
            _ => Ok(()),
        }
    }

    fn bookmark(&self, upto: LogIndex) -> Result<Option<Bytes>, Fault> {
        let Some(dir) = &self.dir else { return Ok(None) };
        Ok(dir.bookmark(Some(upto))?.map(|bookmark| bookmark.encode()))
    }

    fn note_backup(&self, dir: &Path, bookmark: Bytes) {
        // A start would not look for a backup in another place. A directory does not count: while its volume is not
        // mounted, it is on the disk of the node.
        if let Some(backups) = &self.shared.options.backups
            && backups.dir() == dir
            && backups.objects().is_some()
            && let Some(bookmark) = Bookmark::decode(bookmark)
        {
            self.shared.backed_up.fetch_max(bookmark.compare_from.place, Ordering::AcqRel);
        }
    }

    fn unavailable(&self) -> Option<String> {
        self.shared.stalled(self.shared.options.timing.answer_timeout)
    }

    fn degraded(&self) -> Option<String> {
        let split = self.shared.members.lock().strangers.warning(self.shared.host.now());
        let rejection = self.shared.view().rejection_warning();
        let warning = split
            .or(rejection)
            .or_else(|| self.shared.courier.warning())
            .or_else(|| election::unreached::warning(&self.shared))
            .or_else(|| cuts::warning(&self.shared));
        if let Some(warning) = warning {
            return Some(warning);
        }
        let applied = self.shared.applied_bytes.load(Ordering::Relaxed);
        (self.dir.is_none() && applied >= MEMORY_BYTES_DEGRADED).then(|| {
            "the node keeps more than 1 GiB of history in memory, and reads all of it at each \
             start: give it a data directory"
                .to_owned()
        })
    }

    async fn failed(&self) -> Fault {
        match self.shared.state_where(|state| state.has_ended).await.failure {
            Some(fault) => fault,
            None => pending().await,
        }
    }

    fn held(&self) -> Vec<FillLevel> {
        let TapeShared { append_permits, read_permits, backlog, .. } = &*self.shared;
        let mut held = vec![
            FillLevel::new(
                "appends",
                APPENDS_MAX - append_permits.available_permits(),
                APPENDS_MAX,
            ),
            FillLevel::new("read indexes", READS_MAX - read_permits.available_permits(), READS_MAX),
            FillLevel::within_others("bytes to apply", backlog.load(Ordering::Relaxed)),
        ];
        let space = self.shared.view().space;
        let kib = |bytes: u64| (bytes >> 10) as usize;
        held.extend(
            space
                .map(|space| FillLevel::new("KiB in the store", kib(space.used), kib(space.limit))),
        );
        held
    }

    fn guarantees(&self) -> Guarantees {
        self.shared.tape().properties().guarantees
    }

    async fn shutdown(&self) {
        // The driver may have stopped already.
        let _ = self.shared.commands.send(DriverMessage::Stop);
        self.shared.state_where(|state| state.has_ended).await;
        let tasks = std::mem::take(&mut *self.tasks.lock());
        if tasks.is_empty() {
            return;
        }
        drop(tasks);
        heartbeats::leave(&self.shared).await;
        self.shared.courier.close().await;
        // The handler and the transfers hold parts of the node.
        drop(self.shared.handler.lock().take());
        drop(std::mem::take(&mut *self.shared.transfers.lock()));
        self.dir.iter().for_each(DataDir::release);
    }
}

impl fmt::Debug for TapeLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TapeLog")
            .field("address", self.shared.address())
            .field("leadership", &self.leadership())
            .field("applied", &self.shared.applied.get())
            .finish_non_exhaustive()
    }
}
