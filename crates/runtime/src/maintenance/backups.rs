//! Makes the backups of a node, on request or by a schedule, and counts them in the metrics.
//!
//! The journal copies its own files, and [`ViewCopies`] adds the views. This module sets the remaining options of a
//! backup: the list of erased people to store with it, a note if the node's work items are *held* (kept from running),
//! and which older backups it may remove. A [`Backups`] value carries these options, and names the destination: a
//! directory or a bucket.
//!
//! - [`schedule`]: where scheduled backups go and how often, from the program and from the settings.
//! - [`gate`] and [`refusal`]: whether the journal continues these backups, and so may serve.
//! - [`timer`]: the task that follows the schedule.
//! - [`download`]: streams a backup to a client.
//!
//! A node makes a last scheduled backup while it shuts down. Each member tries, not only the leader: when a cluster
//! stops one node after the other, the last one has no quorum.

mod download;
mod gate;
mod refusal;
mod schedule;
mod timer;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::{AbortOnDrop, BoxFuture, Host, Task, timeout};
use catga_journal::Ancestry;
use catga_vocabulary::Fault;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;
use tokio::sync::{Notify, RwLock, oneshot};

use self::gate::lacks_volume;
pub(crate) use self::gate::{BackupGate, Comparison};
use self::refusal::{Refusal, unrelated};
pub(crate) use self::schedule::BackupSchedule;
use self::timer::BackupTimer;
use super::people::{LaterErasures, with_erased};
use crate::base::context::NodeContext;
use crate::base::metrics::{Metrics, gauge_value};
use crate::calls::ImportRecord;
use crate::command::Commands;
use crate::command::lineage::{Lineage, is_resumed};
use crate::read_models::copies::ViewCopies;
use crate::scheduler::listing::ScannedRecord;
use crate::{Backup, BackupError, Backups};

/// How long a shutdown waits for its backup.
const LAST_BACKUP_WAIT: Duration = Duration::from_secs(15);

/// The pause while another member makes its last backup.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Makes the backups of one node.
pub(crate) struct BackupMaker {
    commands: Arc<Commands>,
    metrics: Arc<Metrics>,
    views: Arc<ViewCopies>,
    /// Counts the backups that have failed.
    failures: Counter,
    /// The time of the last backup. The gauge is registered only once there is a backup, so that it never shows zero.
    last_backup_time: OnceLock<Gauge>,
    /// Writes each new erasure of a person to the backup destinations, without waiting for the next backup.
    pub(crate) erasures: LaterErasures,
    /// The destination of the scheduled backups, if the node has a schedule.
    pub(crate) scheduled: OnceLock<Backups>,
    /// Set if the settings or the schedule name a destination.
    gate: OnceLock<Arc<BackupGate>>,
    /// True while the schedule has no backups to make, or makes them. Otherwise a shutdown does not wait for a last one.
    is_schedule_working: AtomicBool,
    /// Keeps a scheduled backup and a requested backup from running in the same directory at once, which would fail one
    /// of them. The timer takes the write lock, and each request takes a read lock.
    schedule_lock: RwLock<()>,
    /// Wakes the timer after a requested backup has succeeded in the directory of the schedule.
    made_on_request: Notify,
}

impl BackupMaker {
    pub(crate) fn new(
        commands: Arc<Commands>,
        metrics: Arc<Metrics>,
        views: Arc<ViewCopies>,
    ) -> Arc<Self> {
        let failures = metrics.add("backups_failed", "Backups that failed", None);
        Arc::new(Self {
            commands,
            metrics,
            views,
            failures,
            last_backup_time: OnceLock::new(),
            erasures: LaterErasures::default(),
            scheduled: OnceLock::new(),
            gate: OnceLock::new(),
            is_schedule_working: AtomicBool::new(true),
            schedule_lock: RwLock::new(()),
            made_on_request: Notify::new(),
        })
    }

    /// Starts the task that repeats the checks of `gate`, and follows `schedule`. From then on, each erasure of a person
    /// is also written to the destination of both.
    pub(crate) fn start(
        self: &Arc<Self>,
        gate: Arc<BackupGate>,
        schedule: Option<BackupSchedule>,
    ) -> Task {
        let node = &self.commands.node;
        self.gate.get_or_init(|| gate.clone());
        let into = node.locate_backups(gate.backups.clone().insisting(false));
        let is_configured = true;
        self.erasures.list_in(&self.commands, into.clone(), is_configured);

        let Some(BackupSchedule { every, .. }) = schedule else {
            return node.host.spawn("backup-gate", Box::pin(gate.watch(self.commands.clone())));
        };
        self.scheduled.get_or_init(|| into.clone());
        let timer = BackupTimer::new(self.clone(), gate, BackupSchedule { into, every });
        node.host.spawn("backup-timer", Box::pin(timer.run()))
    }

    /// False for the directory that the journal must continue. Created on a bare mount point, it would hide the backups.
    pub(crate) fn may_create(&self, dir: &Path) -> bool {
        let is_continued = self.gate.get().is_some_and(|gate| gate.backups.dir() == dir);
        !is_continued || !gate::may_be_on_volume(dir)
    }

    /// Fails if `resume` would let this journal work beside an original that has gone on.
    pub(crate) async fn admit_resume(&self) -> Result<(), Fault> {
        let Some(gate) = self.gate.get() else { return Ok(()) };
        gate.admit_resume(&self.commands).await
    }

    /// Makes a backup that an operator or the program has requested.
    pub(crate) fn make(
        self: &Arc<Self>,
        into: Backups,
    ) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            let commands = &self.commands;
            // The URL alone does not lead to a bucket whose options are set in code.
            let is_noted = into.objects().is_none();
            let into = commands.node.locate_backups(into);
            let Some(gate) = self.gate.get().filter(|gate| gate.backups.dir() == into.dir()) else {
                return self.make_now(into, is_noted).await;
            };

            // A journal that is behind must not hide the backup that shows it. The other failures of the check are
            // the backup's too, or are ended by it.
            commands.node.lifecycle.check()?;
            let _ = Box::pin(gate.check(commands)).await;
            if let Some(fault) = commands.ids.superseded.get() {
                return Err(fault.clone().into());
            }
            let _no_scheduled_backup = self.schedule_lock.read().await;
            let is_noted = false;
            self.make_now(into, is_noted).await.inspect(|_| self.made_on_request.notify_one())
        })
    }

    /// Makes a backup without taking `schedule_lock`, and counts the result. If `is_noted`, later processes list their
    /// erasures with it too.
    fn make_now(
        self: &Arc<Self>,
        into: Backups,
        is_noted: bool,
    ) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            let commands = &self.commands;
            commands.node.lifecycle.check()?;
            let destination = into.clone();
            let prepared = async {
                let head = commands.node.confirmed_head(commands.node.limits.deadline).await?;
                Ok::<_, BackupError>((prepare(commands, into).await?, head.offset))
            };
            let backup = match prepared.await {
                Ok((into, head)) => self.views.clone().back_up(into, head),
                // This failure also goes through the task below, which logs and counts it.
                Err(error) => Box::pin(std::future::ready(Err(error))),
            };

            // Await the backup in a separate task, so that the metrics count the result even if the caller drops this
            // future.
            let maker = Arc::downgrade(self);
            let (result_tx, result_rx) = oneshot::channel();
            let task = async move {
                let made = backup.await;
                if let Err(error) = &made {
                    let dir = destination.dir().display().to_string();
                    tracing::error!(%error, dir, "no backup was made");
                }
                if let Some(maker) = maker.upgrade() {
                    maker.count(made.is_ok());
                    if made.is_ok() {
                        if is_noted {
                            maker.erasures.note(&maker.commands, destination.dir()).await;
                        }
                        // Write future erasures to this destination too, so that a restore of this backup repeats them.
                        let is_configured = false;
                        maker.erasures.list_in(&maker.commands, destination, is_configured);
                    }
                }
                let _ = result_tx.send(made);
            };
            drop(commands.node.host.spawn("backup", Box::pin(task)));
            result_rx.await.unwrap_or_else(|_| Err(task_aborted()))
        })
    }

    /// Updates the metrics after a backup has been made, or has failed.
    pub(crate) fn count(&self, is_made: bool) {
        if is_made {
            self.set_last_backup_time(self.commands.node.host.wall_ms());
        } else {
            self.failures.inc();
        }
    }

    fn is_schedule_working(&self) -> bool {
        self.is_schedule_working.load(Ordering::Relaxed)
    }

    fn set_last_backup_time(&self, at_ms: u64) {
        let help = "Time of the last successful backup of this process, or of its schedule";
        let register = || self.metrics.add("last_backup_timestamp", help, Some(Unit::Seconds));
        self.last_backup_time.get_or_init(register).set(gauge_value(at_ms / 1000));
    }

    /// Adds what this node has applied to the scheduled backups, unless they have it or are failing.
    pub(crate) async fn make_last(&self) {
        let node = &self.commands.node;
        let Some(into) = self.scheduled.get() else { return };
        let has_failed =
            node.journal.failure().is_some() || self.commands.ids.superseded.initialized();
        if has_failed || !self.is_schedule_working() {
            return;
        }

        let attempts = async {
            let _no_other_backup = self.schedule_lock.write().await;
            loop {
                match self.add_unless_current(into).await {
                    Err(BackupError::InUse { .. }) => node.host.sleep(RETRY_AFTER).await,
                    ended => return ended.map_err(|error| error.to_string()),
                }
            }
        };
        let too_slow = || format!("it has not ended within {LAST_BACKUP_WAIT:?}");
        let made = timeout(&*node.host, LAST_BACKUP_WAIT, attempts).await;
        if let Err(why) = made.unwrap_or_else(|_| Err(too_slow())) {
            tracing::error!(
                why,
                dir = %into.dir().display(),
                "no last backup was made: keep the data directory, or save it with `backup --stopped`"
            );
        }
    }

    async fn add_unless_current(&self, into: &Backups) -> Result<(), BackupError> {
        let commands = &self.commands;
        let node = &commands.node;
        let journal = &*node.journal;
        if may_pass_for_original(commands).await? {
            return Ok(());
        }
        let ancestry = Ancestry::read(journal).await?;
        let survey = {
            let backups = into.clone();
            let files = node.host.files();
            let ancestry = ancestry.clone();
            on_thread(&*node.host, async move { backups.survey(&files, Some(&ancestry)) }).await?
        };

        // This is also the case of a member that lags behind the backups.
        let is_new = false;
        if lacks_volume(into, &survey)
            || Refusal::find(journal, &ancestry, &survey, is_new).await?.is_some()
        {
            return Ok(());
        }
        let applied = journal.applied().get();
        let mut into = into.clone().thinned();
        match &survey.own {
            Some(own) if survey.waiver(own, ancestry.incarnation).is_some() => {}
            Some(own) if own.position.offset >= applied => return Ok(()),
            Some(_) => into = into.only_advancing(),
            None if unrelated(journal, &ancestry, &survey)?.is_some() => return Ok(()),
            None if survey.newest.is_some() && may_be_copy(commands).await? => return Ok(()),
            None => {}
        }
        let into = prepare(commands, into).await?;
        Arc::clone(&self.views).back_up(into, applied).await.map(drop)
    }
}

/// Adds the options of the next backup to `into`.
async fn prepare(commands: &Arc<Commands>, into: Backups) -> Result<Backups, BackupError> {
    let node = &commands.node;
    let mut into = keep_all_while_module_moves(node, into).await;
    // A damaged index must not prevent a backup.
    let ancestry = Ancestry::read(&*node.journal).await.ok();
    into = into.of_family(ancestry.map(|ancestry| ancestry.family()));

    // A copy that was restored from production must not remove production's backups, nor pass for its successor.
    let is_copy = may_be_copy(commands).await.unwrap_or(true);
    into = if is_copy { into.holding_jobs() } else { into.removing_former_journals() };
    on_background_thread(&*node.host, with_erased(commands.clone(), into, is_copy)).await
}

/// Runs `work` on a thread of its own, since a bucket or a volume may block a thread for minutes. Dropping the future
/// does not wait for that thread.
async fn on_background_thread<T: Send + 'static>(
    host: &dyn Host,
    work: impl Future<Output = Result<T, BackupError>> + Send + 'static,
) -> Result<T, BackupError> {
    result_of(|task| host.spawn_behind("backup", task), work).await
}

/// As [`on_background_thread`], at the normal priority, for work that a start or a shutdown waits for.
async fn on_thread<T: Send + 'static>(
    host: &dyn Host,
    work: impl Future<Output = Result<T, BackupError>> + Send + 'static,
) -> Result<T, BackupError> {
    result_of(|task| host.spawn_thread("backup", task), work).await
}

async fn result_of<T: Send + 'static>(
    spawn: impl FnOnce(BoxFuture<'static, ()>) -> Task,
    work: impl Future<Output = Result<T, BackupError>> + Send + 'static,
) -> Result<T, BackupError> {
    let (result_tx, result_rx) = oneshot::channel();
    let _task = AbortOnDrop(spawn(Box::pin(async move { _ = result_tx.send(work.await) })));
    result_rx.await.unwrap_or_else(|_| Err(task_aborted()))
}

fn task_aborted() -> BackupError {
    Fault::internal("the backup task was aborted").into()
}

/// True if this journal may be a *test copy*: restored from a backup to try something out, while the original still
/// runs. The other reason for a restore is to replace a lost journal.
///
/// A test copy is recognized by its held work items. They are held either by `CATGA_HOLD_JOBS`, or because no operator
/// has run `resume` since the restore.
async fn may_be_copy(commands: &Commands) -> Result<bool, Fault> {
    if commands.node.supervisor.is_in_safe_mode() || commands.pauses.is_held() {
        return Ok(true);
    }
    awaits_first_resume(&commands.node).await
}

/// True if this journal may be a copy that has the incarnation of its original, as one from a dump of the database.
/// Its backups and erasures would pass for the original's, so it adds none unasked.
pub(super) async fn may_pass_for_original(commands: &Commands) -> Result<bool, Fault> {
    Ok(may_be_copy(commands).await? && !awaits_first_resume(&commands.node).await?)
}

async fn awaits_first_resume(node: &NodeContext) -> Result<bool, Fault> {
    let journal = &*node.journal;
    let is_restored = !Lineage::read(journal).await?.restores().is_empty();
    Ok(is_restored && !is_resumed(journal).await?)
}

/// Changes `into` to remove no older backup, if a module is moving to another application.
///
/// The new application starts from the backup that `imports hand-over` has made, and no other backup has the work items
/// of the module. So that backup must stay until the new application has answered.
async fn keep_all_while_module_moves(node: &NodeContext, into: Backups) -> Backups {
    // A damaged index must not prevent a backup. Keeping all backups is the safe choice then.
    let Ok(imports) = ImportRecord::all(&*node.journal).await else {
        tracing::warn!(
            "this backup removes no older one, since the records of imports cannot be read"
        );
        return into.keep(usize::MAX);
    };
    for ScannedRecord { name: application, record, .. } in imports {
        if record.awaited_hand_over().is_some() {
            tracing::warn!(
                application,
                "BACKUP_KEEP removes no backup until this application has answered; start it from the backup of \
                 its hand-over"
            );
            return into.keep(usize::MAX);
        }
    }
    into
}
