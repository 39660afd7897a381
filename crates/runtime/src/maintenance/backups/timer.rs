//! The task that makes the scheduled backups. It runs on every node, and only the leader makes backups.
//!
//! In each *round*, the [gate](super::gate) compares the journal with its newest backup. The leader then makes a new
//! backup if that one is older than the interval, and if the journal has changed since.
//!
//! The task reads the time of the last backup from the directory itself, so the schedule survives restarts and
//! elections. The time is not recorded in the journal, because that write would be a change that needs another backup.
//!
//! The task also notices when two journals use one directory, such as production and a *test copy* that was restored
//! from production's backup. It tells journals apart by their *incarnation*, an id that changes with each restore.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::{Backoff, timeout};
use catga_vocabulary::Offset;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::schedule::BackupSchedule;
use super::{BackupGate, BackupMaker, may_be_copy, may_pass_for_original};
use crate::base::context::leadership_changed;
use crate::base::metrics::gauge_value;
use crate::base::race::unless;
use crate::{Backup, FindingCode};

/// The longest pause after a successful round. Followers run rounds too, so that a follower with wrong credentials for
/// a bucket reports them before it becomes the leader.
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The pauses after failed rounds.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5));

/// A round raises a finding if it takes longer than both this time and the interval of the schedule. A volume may hang
/// without ever returning an error.
const STALL_WAIT: Duration = Duration::from_mins(10);

/// The task that follows a [`BackupSchedule`].
pub(super) struct BackupTimer {
    maker: Arc<BackupMaker>,
    gate: Arc<BackupGate>,
    schedule: BackupSchedule,
    /// A gauge with the latest time at which the backups are known to have contained every effect. While the journal is
    /// idle, this time advances without new backups.
    current_until: Gauge,
    /// True once this process has seen or made a backup of this journal in the directory.
    had_backups: bool,
    /// The incarnation of the journal that this node last *overtook*. To overtake another journal is to make a backup
    /// because that journal's backup is the newest in the directory.
    overtaken_journal: Option<u64>,
}

/// The newest backups in the directory of the schedule.
struct NewestBackups {
    /// The newest backup of this journal.
    own: Option<Backup>,
    /// The newest backup of all, if it was made by another journal, such as a test copy.
    foreign: Option<Backup>,
}

impl BackupTimer {
    pub(super) fn new(
        maker: Arc<BackupMaker>,
        gate: Arc<BackupGate>,
        schedule: BackupSchedule,
    ) -> Self {
        let help = "Time up to which the scheduled backups are known to have everything";
        let current_until =
            maker.metrics.add("backup_current_timestamp", help, Some(Unit::Seconds));
        Self { maker, gate, schedule, current_until, had_backups: false, overtaken_journal: None }
    }

    /// Runs rounds until the node shuts down, and raises the finding `backups-failing` while rounds fail.
    pub(super) async fn run(mut self) {
        let maker = self.maker.clone();
        let gate = self.gate.clone();
        let BackupSchedule { into, every } = self.schedule.clone();
        let node = &maker.commands.node;
        let mut failures_in_a_row = 0_u32;
        let report_failing = |why: &str| {
            let message = format!("no backups are made in {}: {why}", into.dir().display());
            node.findings.warn(FindingCode::BackupsFailing.finding(message));
            maker.is_schedule_working.store(false, Ordering::Relaxed);
        };

        while node.lifecycle.check().is_ok() && !maker.commands.ids.superseded.initialized() {
            // This is read before the round, so that an election during the round also ends the pause after it.
            let leadership_changes = node.journal.leadership_changes().get();

            // A timeout only raises the finding. The round is not cancelled, and may still succeed.
            let mut round = Box::pin(self.round());
            let limit = every.max(STALL_WAIT);
            let outcome = loop {
                match timeout(&*node.host, limit, &mut round).await {
                    Ok(outcome) => break outcome,
                    Err(_) => {
                        report_failing(&format!("the last attempt has not ended within {limit:?}"));
                    }
                }
            };

            let pause = match outcome {
                Ok(time_until_due) => {
                    failures_in_a_row = 0;
                    node.findings.clear(FindingCode::BackupsFailing);
                    maker.is_schedule_working.store(true, Ordering::Relaxed);
                    time_until_due.min(every).min(ROUND_INTERVAL_MAX)
                }
                Err(why) => {
                    // The first failure raises no finding. Its cause may be an election, or a backup that an operator
                    // is making on another node.
                    if failures_in_a_row > 0 {
                        report_failing(&why);
                    }
                    failures_in_a_row = failures_in_a_row.saturating_add(1);
                    RETRY.longest(failures_in_a_row - 1).min(every)
                }
            };

            // An election ends the pause, since this node may have become the leader. So do `backup` and `resume`, which
            // the failure messages tell the operator to run.
            let election = leadership_changed(&*node.journal, leadership_changes);
            let waiting = unless(election, unless(gate.resumed(), node.host.sleep(pause)));
            drop(round);
            unless(maker.made_on_request.notified(), waiting).await;
        }
    }

    /// Makes a backup if this node leads and a backup is due. Returns the time until the next backup may be due, or the
    /// reason for a failure.
    async fn round(&mut self) -> Result<Duration, String> {
        let maker = self.maker.clone();
        let every = self.schedule.every;
        let node = &maker.commands.node;

        let newest = self.read_newest_backups().await;
        // Count a failed read as a failed backup only on the leader, since a follower would have made no backup anyway.
        if newest.is_err() && node.runs_here() {
            maker.failures.inc();
        }
        let NewestBackups { own, foreign } = newest?;
        if !node.runs_here() {
            return Ok(ROUND_INTERVAL_MAX);
        }

        let backed_up_to = own.as_ref().map_or(Offset::ZERO, |backup| backup.position.offset);
        let is_current = node.journal.applied().get() <= backed_up_to;
        if is_current {
            self.advance_current_until(node.host.wall_ms());
        }
        let foreign_journal = foreign.as_ref().map(|backup| backup.position.incarnation);

        let time_until_due_after = |backup: &Backup| {
            // `abs_diff`, so that a backup from a clock that was far ahead counts as old and cannot stop the schedule.
            let age_ms = node.host.wall_ms().abs_diff(backup.at.as_millis());
            every.saturating_sub(Duration::from_millis(age_ms))
        };
        let time_until_due = own.as_ref().map_or(Duration::ZERO, time_until_due_after);

        // If another journal has made the newest backup, overtake it: make a backup now, even if none is due. Until
        // then, `restore` would assume that the other journal has replaced this one, although it is usually a test
        // copy. Overtake each journal only once, or two running journals would overtake each other every minute.
        let must_overtake = foreign_journal.is_some() && foreign_journal != self.overtaken_journal;
        if !must_overtake {
            if !time_until_due.is_zero() {
                return Ok(time_until_due);
            }
            // The newest backup is this journal's, and has every effect.
            if is_current && foreign_journal.is_none() {
                return Ok(every);
            }
        }

        if may_pass_for_original(&maker.commands).await.map_err(|fault| fault.to_string())? {
            return Err("this journal is held, and may be a copy. If it is production, run `resume`, on nodes without \
                        CATGA_HOLD_JOBS, or run `backup`. If it is a copy, remove `[backup]`, BACKUP_DIR and BACKUP_EVERY"
                .to_owned());
        }
        let _no_requested_backup = maker.schedule_lock.write().await;
        let is_noted = false;
        let made = maker.make_now(self.schedule.into.clone().thinned(), is_noted).await;
        let made = made.map_err(|error| error.to_string())?;
        self.note_own_backup(&made);
        self.overtaken_journal = foreign_journal.or(self.overtaken_journal);

        // Even a backup that took the whole interval is followed by a pause, since old files cannot be removed while a
        // backup runs.
        Ok(time_until_due_after(&made).max(every / 10))
    }

    /// True if the backups go to an object store, and not to a directory of the file system.
    fn is_bucket(&self) -> bool {
        self.schedule.into.objects().is_some()
    }

    /// Reads the newest backups in the directory of the schedule.
    ///
    /// # Errors
    /// When the directory cannot be read, or when it is not safe to add a backup there.
    async fn read_newest_backups(&mut self) -> Result<NewestBackups, String> {
        let commands = self.maker.commands.clone();
        let incarnation = commands.node.journal.incarnation();
        let survey = Box::pin(self.gate.check(&commands)).await?;
        let has_backups = survey.newest.is_some();
        let foreign = survey.newest.filter(|newest| newest.position.incarnation != incarnation);
        let newest = NewestBackups { own: survey.own, foreign };

        match (&newest.own, &newest.foreign) {
            (Some(own), _) => self.note_own_backup(own),
            // The backups of a test restore would hide those of production.
            (None, Some(foreign)) if may_be_copy(&commands).await.unwrap_or(true) => {
                return Err(format!(
                    "its newest backup, {} of {}, is of another journal. If this one replaces that journal, run \
                     `resume`, on nodes without CATGA_HOLD_JOBS. If this is a copy, remove `[backup]`, BACKUP_DIR and \
                     BACKUP_EVERY",
                    foreign.number, foreign.at
                ));
            }
            // The backups have vanished, so refuse to add one. The volume may no longer be mounted, and a new backup
            // would then land on the wrong disk.
            (None, None) if self.had_backups && !has_backups && !self.is_bucket() => {
                let why = "it has lost its backups; mount its volume again, or restart this node if they were \
                           removed on purpose";
                return Err(why.to_owned());
            }
            (None, _) => {}
        }
        Ok(newest)
    }

    /// Notes that `backup` is the newest backup of this journal, and updates the metrics.
    fn note_own_backup(&mut self, backup: &Backup) {
        self.had_backups = true;
        self.maker.set_last_backup_time(backup.at.as_millis());
        self.advance_current_until(backup.at.as_millis());
    }

    /// Notes that the backups have every effect up to the wall time `at_ms`.
    fn advance_current_until(&self, at_ms: u64) {
        let now = gauge_value(self.maker.commands.node.host.wall_ms() / 1000);
        let latest = self.current_until.get().max(gauge_value(at_ms / 1000));
        // The gauge never shows a time in the future, although a backup may come from a clock that was ahead.
        self.current_until.set(latest.min(now));
    }
}
