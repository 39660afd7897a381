//! Owns the backups of a node: it makes them on request or by a schedule, and counts them.

mod schedule;

use std::sync::{Arc, OnceLock};

use catga_core::Fault;
use catga_host::{AbortOnDrop, BoxFuture, Host, Task};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;
use tokio::sync::{Notify, RwLock, oneshot};

pub(crate) use self::schedule::BackupSchedule;
use self::schedule::BackupTimer;
use super::people::{LaterErasures, with_erased};
use crate::base::metrics::{Metrics, gauge_value};
use crate::calls::ImportRecord;
use crate::command::Commands;
use crate::command::lineage::{Lineage, is_resumed};
use crate::views::copies::ViewCopies;
use crate::{Backup, BackupError, Backups};

const LOG_TARGET: &str = "catga_runtime::upkeep::backup";

/// The backups of one node.
pub(crate) struct BackupMaker {
    commands: Arc<Commands>,
    metrics: Arc<Metrics>,
    views: Arc<ViewCopies>,
    failed: Counter,
    /// Registered with the first backup.
    last: OnceLock<Gauge>,
    pub(crate) erasures: LaterErasures,
    /// The directory of the schedule, if there is one.
    pub(crate) scheduled: OnceLock<Backups>,
    /// A scheduled backup excludes the requested ones into its directory, so that neither fails for the other.
    turn: RwLock<()>,
    made_on_request: Notify,
}

impl BackupMaker {
    pub(crate) fn new(
        commands: Arc<Commands>,
        metrics: Arc<Metrics>,
        views: Arc<ViewCopies>,
    ) -> Arc<Self> {
        let failed = metrics.add("backups_failed", "Backups that failed", None);
        Arc::new(Self {
            commands,
            metrics,
            views,
            failed,
            last: OnceLock::new(),
            erasures: LaterErasures::default(),
            scheduled: OnceLock::new(),
            turn: RwLock::new(()),
            made_on_request: Notify::new(),
        })
    }

    /// Starts the task that follows `schedule`.
    pub(crate) fn start(self: &Arc<Self>, mut schedule: BackupSchedule) -> Task {
        let node = &self.commands.node;
        schedule.into = (node.locate)(schedule.into);
        self.scheduled.get_or_init(|| schedule.into.clone());
        self.erasures.list_in(&self.commands, schedule.into.clone(), true);
        node.host.spawn("backup-timer", Box::pin(BackupTimer::new(self.clone(), schedule).run()))
    }

    /// Makes a backup on request.
    pub(crate) fn make(
        self: &Arc<Self>,
        into: Backups,
    ) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            let into = (self.commands.node.locate)(into);
            if self.scheduled.get().is_none_or(|it| it.dir() != into.dir()) {
                return self.make_now(into).await;
            }
            let _turn = self.turn.read().await;
            self.make_now(into).await.inspect(|_| self.made_on_request.notify_one())
        })
    }

    fn make_now(self: &Arc<Self>, into: Backups) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            let commands = &self.commands;
            commands.node.lifecycle.check()?;
            let backups = into.clone();
            let prepared = async {
                let head = commands.node.confirmed_head(commands.node.limits.deadline).await?;
                let mut into = keeping_hand_over(commands, into).await;
                // A damaged index must not prevent a backup.
                if !may_be_copy(commands).await.unwrap_or(true) {
                    into = into.removing_former_journals();
                }
                if commands.node.supervisor.is_held() {
                    into = into.holding_jobs();
                }
                let listing = with_erased(commands.clone(), into);
                Ok((behind(&*commands.node.host, listing).await?, head.offset))
            };
            let backup = match prepared.await {
                Ok((into, head)) => self.views.clone().back_up(into, head),
                Err(error) => Box::pin(std::future::ready(Err(error))),
            };
            let maker = Arc::downgrade(self);
            let (result, receiver) = oneshot::channel();
            // Spawned, so that the metrics count the backup even if the caller drops this future.
            let task = async move {
                let made = backup.await;
                if let Err(error) = &made {
                    let dir = backups.dir().display().to_string();
                    tracing::error!(target: LOG_TARGET, %error, dir, "no backup was made");
                }
                if let Some(maker) = maker.upgrade() {
                    maker.count(made.is_ok());
                    if made.is_ok() {
                        maker.erasures.list_in(&maker.commands, backups, false);
                    }
                }
                let _ = result.send(made);
            };
            drop(commands.node.host.spawn("backup", Box::pin(task)));
            receiver
                .await
                .unwrap_or_else(|_| Err(Fault::internal("the backup task was aborted").into()))
        })
    }

    pub(crate) fn count(&self, is_made: bool) {
        if !is_made {
            self.failed.inc();
            return;
        }
        self.note_last(self.commands.node.host.wall_ms());
    }

    fn note_last(&self, at_ms: u64) {
        let help = "Time of the last successful backup of this process, or of its schedule";
        let add = || self.metrics.add("last_backup_timestamp", help, Some(Unit::Seconds));
        self.last.get_or_init(add).set(gauge_value(at_ms / 1000));
    }
}

/// Runs `work` on a thread of its own, since a bucket or a volume may block it for minutes. Dropping the future does not
/// wait for that thread.
async fn behind<T: Send + 'static>(
    host: &dyn Host,
    work: impl Future<Output = Result<T, BackupError>> + Send + 'static,
) -> Result<T, BackupError> {
    let (done, result) = oneshot::channel();
    let task = Box::pin(async move { _ = done.send(work.await) });
    let _task = AbortOnDrop(host.spawn_behind("backup", task));
    result.await.unwrap_or_else(|_| Err(Fault::internal("the backup task was aborted").into()))
}

/// True if the jobs of this node are held, as in a rehearsal. Its journal has then replaced no other one.
async fn may_be_copy(commands: &Commands) -> Result<bool, Fault> {
    if commands.node.supervisor.is_held() {
        return Ok(true);
    }
    let journal = &*commands.node.journal;
    let is_restored = !Lineage::read(journal).await?.restores().is_empty();
    Ok(is_restored && !is_resumed(journal).await?)
}

/// Removes no backup while a module waits in that of its hand-over. No other one has its jobs.
async fn keeping_hand_over(commands: &Commands, into: Backups) -> Backups {
    // A damaged index must not prevent a backup.
    let Ok(records) = ImportRecord::all(&*commands.node.journal).await else {
        tracing::warn!(target: LOG_TARGET,
            "this backup removes no older one, since the records of imports cannot be read"
        );
        return into.keep(usize::MAX);
    };
    for (application, _, record) in records {
        if record.awaited_hand_over().is_some() {
            tracing::warn!(target: LOG_TARGET,
                application,
                "BACKUP_KEEP removes no backup until this application has answered; start it from the backup of \
                 its hand-over"
            );
            return into.keep(usize::MAX);
        }
    }
    into
}
