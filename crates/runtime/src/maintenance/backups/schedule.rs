//! Makes a backup on the leader at an interval.
//!
//! The directory is the only record of the last backup. So the rhythm survives restarts and elections, and a backup
//! changes nothing in the journal that would need another one.

use std::sync::Arc;
use std::time::Duration;

use catga_config::BackupSettings;
use catga_core::{Fault, Offset};
use catga_engine::COMPACT_STORAGE;
use catga_host::{Backoff, timeout};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::{BackupMaker, behind};
use crate::base::context::leadership_changed;
use crate::base::metrics::gauge_value;
use crate::base::race::unless;
use crate::{Backup, Backups, FindingCode, StartFault};

const LOG_TARGET: &str = "catga_runtime::upkeep::backup::schedule";

/// How often each node reads the newest backup at least. A follower so finds wrong credentials before it leads.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5));

/// A backup that takes longer than this and than its interval is a finding, since a volume may hang without an error.
const STALL_WAIT: Duration = Duration::from_mins(10);

/// The shortest interval for a directory before engine version 6. Each backup there copies the whole growing segment, so
/// those of a day would fill the volume.
const FORMER_FORMAT_INTERVAL: Duration = Duration::from_hours(1);

/// Where backups go, and how often.
#[derive(Clone, Debug)]
pub(crate) struct BackupSchedule {
    pub(crate) into: Backups,
    pub(crate) every: Duration,
}

impl BackupSchedule {
    /// Applies `settings` to the schedule of the program, or to a new one.
    pub(crate) fn configured(
        of_program: Option<Self>,
        settings: &BackupSettings,
    ) -> Result<Option<Self>, StartFault> {
        let every = settings.every.get()?.or(of_program.as_ref().map(|it| it.every));
        let Some(every) = every else { return Ok(None) };
        let invalid = |why: &str| StartFault::BadOption {
            option: "backup.every",
            value: format!("{every:?}"),
            why: why.to_owned(),
        };
        if every.is_zero() {
            return Err(invalid("it must be a time above 0, such as 1m"));
        }
        let mut into = match (of_program, settings.dir.get()?) {
            (Some(schedule), Some(dir)) => schedule.into.with_dir(dir),
            (Some(schedule), None) => schedule.into,
            (None, Some(dir)) => Backups::new(dir),
            (None, None) => return Err(invalid("it needs `backup.dir` (BACKUP_DIR)")),
        };
        if let Some(keep) = settings.keep.get()? {
            into = into.keep(keep.get());
        }
        if let Some(age) = settings.keep.age() {
            into = into.keep_for(age);
        }
        Ok(Some(Self { into, every }))
    }
}

/// The task that follows a [`BackupSchedule`].
pub(super) struct BackupTimer {
    maker: Arc<BackupMaker>,
    schedule: BackupSchedule,
    current: Gauge,
    had_backups: bool,
    /// The other journal after whose backup this node has last made one.
    answered: Option<u64>,
}

/// What the directory of a schedule has of this journal.
struct Found {
    newest: Option<Backup>,
    /// A later backup of another journal, such as a rehearsal's copy.
    later: Option<Backup>,
}

impl BackupTimer {
    pub(super) fn new(maker: Arc<BackupMaker>, schedule: BackupSchedule) -> Self {
        let help = "Time up to which the scheduled backups are known to have everything";
        let current = maker.metrics.add("backup_current_timestamp", help, Some(Unit::Seconds));
        Self { maker, schedule, current, had_backups: false, answered: None }
    }

    pub(super) async fn run(mut self) {
        let maker = self.maker.clone();
        let BackupSchedule { into, every } = self.schedule.clone();
        let node = &maker.commands.node;
        let mut failures = 0_u32;
        let report = |why: &str| {
            let message = format!("no backups are made in {}: {why}", into.dir().display());
            node.findings.warn(FindingCode::BackupsFailing.finding(message));
        };
        if self.interval() > every {
            tracing::info!(target: LOG_TARGET,
                "until engine version 6 is active, the directory gets one backup an hour"
            );
        }
        while node.lifecycle.check().is_ok() {
            let changes = node.journal.leadership_changes().get();
            let mut round = Box::pin(self.round());
            let limit = every.max(STALL_WAIT);
            let outcome = loop {
                match timeout(&*node.host, limit, &mut round).await {
                    Ok(outcome) => break outcome,
                    Err(_) => report(&format!("the last attempt has not ended within {limit:?}")),
                }
            };
            let pause = match outcome {
                Ok(pause) => {
                    failures = 0;
                    node.findings.clear(FindingCode::BackupsFailing);
                    pause.min(every).min(LOOK_INTERVAL)
                }
                Err(why) => {
                    // A single failure may come from an election, or from an operator's backup on another node.
                    if failures > 0 {
                        report(&why);
                    }
                    failures = failures.saturating_add(1);
                    RETRY.longest(failures - 1).min(every)
                }
            };
            let election = leadership_changed(&*node.journal, changes);
            let waiting = unless(election, node.host.sleep(pause));
            drop(round);
            unless(maker.made_on_request.notified(), waiting).await;
        }
    }

    /// Makes a backup if one is due. Returns the time until the next one may be due.
    async fn round(&mut self) -> Result<Duration, String> {
        let maker = self.maker.clone();
        let every = self.interval();
        let node = &maker.commands.node;
        let found = self.look().await;
        if found.is_err() && node.runs_here() {
            maker.count(false);
        }
        let Found { newest, later } = found?;
        if !node.runs_here() {
            return Ok(LOOK_INTERVAL);
        }
        // A backup from a clock that was far ahead must not stop the schedule.
        let time_left = |backup: &Backup| {
            let age_ms = node.host.wall_ms().abs_diff(backup.at.as_millis());
            every.saturating_sub(Duration::from_millis(age_ms))
        };
        if let Some(newest) = &newest {
            self.check_continues(newest).await.inspect_err(|_| maker.count(false))?;
        }
        let backed_up = newest.as_ref().map_or(Offset::ZERO, |it| it.position.offset);
        let is_current = node.journal.applied().get() <= backed_up;
        if is_current {
            self.note_current(node.host.wall_ms());
        }
        let other = later.as_ref().map(|later| later.position.incarnation);
        if let Some(later) = &later {
            self.report_other_journal(later);
        }
        match newest.as_ref().map(time_left) {
            // Until this journal has made another backup, a restore takes a rehearsal's copy for its successor. Only
            // the first answer is early, or two running journals would make backups each minute.
            _ if other.is_some() && other != self.answered => {}
            Some(left) if !left.is_zero() => return Ok(left),
            _ if is_current && other.is_none() => return Ok(every),
            _ => {}
        }
        let _turn = maker.turn.write().await;
        let made = maker.make_now(self.schedule.into.clone().thinned()).await;
        let made = made.map_err(|error| error.to_string())?;
        self.note(&made);
        self.answered = other.or(self.answered);
        // Slow backups leave a gap, since each one keeps old files from being removed.
        Ok(time_left(&made).max(every / 10))
    }

    /// The other journal may also be this one's successor, as when the machines of a lost zone return after a restore.
    fn report_other_journal(&self, later: &Backup) {
        let message = format!(
            "another journal has made backup {} of {} in {}, so `restore` needs `--which`. If that is a copy, remove \
             its `[backup]`, BACKUP_DIR and BACKUP_EVERY. If it has replaced this journal, stop these nodes, and keep \
             their data",
            later.number,
            later.at,
            self.schedule.into.dir().display()
        );
        self.maker.commands.node.findings.warn(FindingCode::BackupsShared.finding(message));
    }

    /// Fails unless the journal has the last effect of `backup`. The incarnation does not show that, since a copy of a
    /// data directory has that of its original.
    async fn check_continues(&self, backup: &Backup) -> Result<(), String> {
        let node = &self.maker.commands.node;
        let end = backup.position.offset;
        let failed = |fault: Fault| fault.to_string();
        // Another node may lead by now.
        let is_long_enough = node.journal.applied().get() >= end
            || node.confirmed_head(node.limits.deadline).await.map_err(failed)?.offset >= end;
        if is_long_enough
            && (backup.stamp.is_none()
                || backup.stamp == node.journal.stamp(end).map_err(failed)?)
        {
            return Ok(());
        }
        Err(format!(
            "its newest backup, {} of {}, has effects that this journal lacks, so this node runs on an older copy of \
             its data, or a copy has made that backup. Stop all nodes, and restore a backup. If its data is the right \
             one, run `backup` once. If this is a trial, remove `[backup]`, BACKUP_DIR and BACKUP_EVERY",
            backup.number, backup.at
        ))
    }

    fn interval(&self) -> Duration {
        let BackupSchedule { into, every } = &self.schedule;
        let is_former = self.maker.commands.node.journal.engine().active < COMPACT_STORAGE;
        if is_former && into.objects().is_none() {
            FORMER_FORMAT_INTERVAL.max(*every)
        } else {
            *every
        }
    }

    /// Reads the newest backup of this journal. Fails if the next one would hide better backups, or land on the wrong
    /// disk.
    async fn look(&mut self) -> Result<Found, String> {
        let node = self.maker.commands.node.clone();
        let incarnation = node.journal.incarnation();
        let backups = self.schedule.into.clone();
        let files = node.host.files();
        let read = async move {
            match backups.newest(&files)? {
                Some(other) if other.position.incarnation != incarnation => {
                    Ok((backups.newest_of(&files, incarnation)?, Some(other)))
                }
                own => Ok((own, None)),
            }
        };
        let (own, later) = behind(&*node.host, read).await.map_err(|error| error.to_string())?;
        match (&own, &later) {
            (Some(own), _) => self.note(own),
            (None, Some(other)) => {
                return Err(format!(
                    "its newest backup, {} of {}, is of another journal. If this journal has replaced that one, as \
                     after a restore, run `backup` once. If this is a copy, remove `[backup]`, BACKUP_DIR and \
                     BACKUP_EVERY. If the nodes have started without their data, stop them and restore that backup",
                    other.number, other.at
                ));
            }
            (None, None) if self.had_backups && self.schedule.into.objects().is_none() => {
                let why = "it has lost its backups; mount its volume again, or restart this node if they were \
                           removed on purpose";
                return Err(why.to_owned());
            }
            (None, None) => {}
        }
        Ok(Found { newest: own, later })
    }

    fn note(&mut self, backup: &Backup) {
        self.had_backups = true;
        self.maker.note_last(backup.at.as_millis());
        self.note_current(backup.at.as_millis());
    }

    fn note_current(&self, at_ms: u64) {
        // An earlier backup may come from a clock that was ahead.
        let now = gauge_value(self.maker.commands.node.host.wall_ms() / 1000);
        self.current.set(self.current.get().max(gauge_value(at_ms / 1000)).min(now));
    }
}

#[cfg(test)]
mod tests {
    use catga_config::SETTINGS;

    use super::*;

    #[test]
    fn settings_override_the_program_and_an_interval_needs_a_directory() {
        let with = |of_program, variables: &[(&str, &str)]| {
            let settings = SETTINGS.backup.read(&variables.iter().copied().collect());
            let schedule =
                BackupSchedule::configured(of_program, &settings).map_err(|it| it.to_string())?;
            Ok::<_, String>(schedule.map(|it| (it.into, it.every.as_secs())))
        };
        let dir = ("BACKUP_DIR", "/b");
        let every = ("BACKUP_EVERY", "1m");
        let own = |seconds| {
            Some(BackupSchedule { into: "/own".into(), every: Duration::from_secs(seconds) })
        };
        assert_eq!(with(None, &[dir]), Ok(None));
        assert_eq!(with(None, &[dir, every]), Ok(Some(("/b".into(), 60))));
        assert_eq!(with(own(5), &[every]), Ok(Some(("/own".into(), 60))));
        assert_eq!(
            with(own(5), &[dir, ("BACKUP_KEEP", "3")]),
            Ok(Some((Backups::new("/b").keep(3), 5)))
        );
        assert_eq!(
            with(own(5), &[dir, ("BACKUP_KEEP", "2d")]),
            Ok(Some((Backups::new("/b").keep_for(Duration::from_hours(48)), 5)))
        );
        assert!(with(None, &[every]).is_err_and(|why| why.contains("BACKUP_DIR")));
        assert!(with(own(0), &[]).is_err_and(|why| why.contains("above 0")));
    }
}
