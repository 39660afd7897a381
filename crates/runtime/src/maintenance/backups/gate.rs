//! Lets a node serve only if its journal continues its backups and its erasures. [`Refusal`] has the rule.
//!
//! | when | what the gate does |
//! |---|---|
//! | [`admit`](BackupGate::admit): before a starting node writes anything | compares, and refuses the start |
//! | [`complete`](BackupGate::complete): before any reader runs | records the operator's decisions, and repeats erasures |
//! | [`check`](BackupGate::check): each minute, after `resume`, and before each backup | compares, and stops the node |
//! | [`admit_resume`](BackupGate::admit_resume): before a hold ends | refuses `resume`, while the node goes on |
//!
//! A store that is down delays a start only briefly, since an outage of the backups must not become one of the service.
//! The checks make up for it. A journal that does not exist yet has a gate of its own in the backend.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use catga_host::{Backoff, Host, timeout};
use catga_journal::{Ancestry, Journal, RecordWatch, RestorePoint, Survey};
use catga_vocabulary::{Fault, Offset, StreamName, Timestamp};

use super::refusal::{FOUNDED, Founding, Refusal, is_waived, overtaking, resume_fault, unrelated};
use super::{may_be_copy, on_background_thread, on_thread};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::forward::catch_up;
use crate::command::hold;
use crate::command::lineage::{RESUMED, is_resumed};
use crate::command::stored::encode;
use crate::maintenance::people::{read_listed, repeat_listed};
use crate::{Backup, BackupError, Backups};

/// How long a starting node waits for the store.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// The pauses between the checks of a node without a schedule. They begin short, since a volume is often mounted soon
/// after a start.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// A node that has passed a check within this time has served when a decision came that its next check finds.
const SERVED_WITHIN: Duration = Duration::from_mins(3);

/// Compares one node's journal with the backups of its settings.
#[derive(Debug)]
pub(crate) struct BackupGate {
    pub(super) backups: Backups,
    host: Arc<dyn Host>,
    journal: Arc<dyn Journal>,
    /// The time of the last backup that this process has found its journal to continue; 0 for none.
    continued_at_ms: AtomicU64,
    /// The wall time of the last check that this running node has passed; 0 for none.
    passed_at_ms: AtomicU64,
    /// True once the store has answered. An operator's option to insist counts only until then.
    is_decided: AtomicBool,
    /// True if the journal had no effect when this node started.
    is_founder: AtomicBool,
    resumes: Arc<RecordWatch>,
}

/// A survey of the store, and what follows from it.
pub(crate) struct Comparison {
    survey: Survey,
    ancestry: Ancestry,
    refusal: Option<Refusal>,
}

impl BackupGate {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        journal: Arc<dyn Journal>,
        backups: Backups,
    ) -> Arc<Self> {
        Arc::new(Self {
            backups,
            continued_at_ms: AtomicU64::new(0),
            passed_at_ms: AtomicU64::new(0),
            is_decided: AtomicBool::new(false),
            is_founder: AtomicBool::new(false),
            resumes: journal.watch_records(RESUMED),
            journal,
            host,
        })
    }

    /// Fails if the node must not start. Returns `None` if the backups cannot be compared now.
    pub(crate) async fn admit(
        &self,
        data_dir: Option<&Path>,
        start_wait: Duration,
    ) -> Result<Option<Comparison>, Fault> {
        let is_empty = || self.journal.applied().get() == Offset::ZERO;
        if is_empty() {
            catch_up(&*self.host, &*self.journal, start_wait).await?;
            self.is_founder.store(is_empty(), Ordering::Relaxed);
        }
        // A later step of the start reports a restore point that cannot be read.
        let pending = data_dir.map(|dir| RestorePoint::read(&*self.host.files(), dir));
        let Ok(pending) = pending.transpose() else { return Ok(None) };
        let pending = pending.flatten();

        let Some(survey) = self.in_time(self.survey(pending)).await else { return Ok(None) };
        let comparison = match self.compare(survey, pending, start_wait).await {
            Ok(comparison) => comparison,
            // The node lags and reaches no leader, so it could not start anyway.
            Err(Undecided::Lagging(fault)) => return Err(fault),
            Err(Undecided::Unreadable(fault)) => {
                self.log_postponed(&fault.to_string());
                return Ok(None);
            }
        };
        if let Some(refusal) = &comparison.refusal
            && !self.may_insist(&comparison.survey)
        {
            if !self.backups.insists() {
                self.in_time(self.note_insisting(&comparison.survey)).await;
            }
            return Err(refusal.fault(&self.backups, &comparison.survey, &*self.journal));
        }
        Ok(Some(comparison))
    }

    /// Completes the start that [`admit`](Self::admit) has permitted. Returns the offset of the journal before the
    /// erasures that were repeated; `None` if there were none.
    pub(crate) async fn complete(
        &self,
        commands: &Commands,
        mut comparison: Comparison,
    ) -> Result<Option<Offset>, Fault> {
        if comparison.refusal.is_some() {
            self.insist(commands, &mut comparison).await.map_err(|error| {
                Fault::invalid(format!(
                    "cannot note BACKUP_FOUND_ANYWAY beside the backups: {error}"
                ))
            })?;
        }
        self.in_time(self.end_decision(&comparison.survey)).await;

        let listed = read_listed(&self.host, &self.journal, &self.backups);
        match self.in_time(on_thread(&*self.host, listed)).await {
            Some(listed) => repeat_listed(commands, &self.backups, &listed).await,
            // The task that lists erasures repeats them later.
            None => Ok(None),
        }
    }

    /// Marks a journal that this start has founded. This follows [`complete`](Self::complete), so that a peer that finds
    /// the mark also finds an operator's decision.
    pub(crate) async fn mark_if_founded(&self, commands: &Commands) -> Result<(), Fault> {
        if !self.is_founder.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut writes = Writes::default();
        let incarnation = self.journal.incarnation();
        let founding = Founding { incarnation, at_ms: Some(self.host.wall_ms()) };
        writes.put(StreamName::from_stored(FOUNDED), encode(&founding));
        commands.request_writes(writes).await
    }

    /// Fails if this is a restored journal whose original has gone on. If the store does not answer, the check after
    /// `resume` decides.
    pub(super) async fn admit_resume(&self, commands: &Commands) -> Result<(), Fault> {
        let ancestry = Ancestry::read(&*self.journal).await?;
        if ancestry.restore().is_none() {
            return Ok(());
        }
        let Some(mut survey) = self.in_time(self.survey(None)).await else { return Ok(()) };
        let Some(later) = overtaking(&ancestry, &survey) else { return Ok(()) };
        if !self.backups.insists() {
            return Err(resume_fault(&self.backups, later, &*self.journal));
        }
        // Only presumed, since the option may be a forgotten one.
        let replaced = async {
            self.repeat_erasures(commands).await?;
            survey.presume_succession(&ancestry, Timestamp::from_millis(self.host.wall_ms()));
            self.store_decisions(&survey).await
        };
        replaced.await.map_err(|error| {
            Fault::invalid(format!("cannot note BACKUP_FOUND_ANYWAY beside the backups: {error}"))
        })
    }

    /// Compares a running node with its backups, and stops the node if it must not serve. In the returned survey, `own`
    /// is a backup that the journal continues.
    ///
    /// # Errors
    /// The reason why no scheduled backup may be made now.
    pub(super) async fn check(&self, commands: &Commands) -> Result<Survey, String> {
        let survey = self.survey(None).await.map_err(|error| error.to_string())?;
        if lacks_volume(&self.backups, &survey) {
            return Err("it does not exist: mount its volume, or create the directory".to_owned());
        }
        let compared = self.compare(survey, None, commands.node.limits.deadline).await;
        let mut comparison = compared.map_err(|undecided| match undecided {
            Undecided::Lagging(fault) | Undecided::Unreadable(fault) => fault.to_string(),
        })?;
        self.outlive_resumed_copy(commands, &mut comparison)
            .await
            .map_err(|error| error.to_string())?;
        match &comparison.refusal {
            None => self.passed_at_ms.store(self.host.wall_ms(), Ordering::Relaxed),
            // A copy must not stop its original.
            Some(Refusal::Behind(backup)) if self.is_of_running_copy(backup) => {
                return Err(format!(
                    "its newest backup, {} of {}, has commands that this journal lacks, so another copy of its data is \
                     running. Stop the copy, and run `backup` once on the original. Until then, this node would not \
                     start again",
                    backup.number, backup.at
                ));
            }
            Some(_) if self.may_insist(&comparison.survey) => {
                self.insist(commands, &mut comparison).await.map_err(|error| error.to_string())?;
            }
            Some(refusal) => {
                let fault = refusal.fault(&self.backups, &comparison.survey, &*self.journal);
                self.stop_node(commands, &fault);
                return Err(fault.message().to_owned());
            }
        }
        let ancestry = comparison.ancestry.clone();
        let survey = self.go_on(commands, comparison).await.map_err(|error| error.to_string())?;
        let to_text = |fault: Fault| fault.to_string();
        match unrelated(&*self.journal, &ancestry, &survey).map_err(to_text)? {
            None => self.without_waived(survey).map_err(to_text),
            // A backup of this journal would hide those of the other.
            Some(Backup { number, at, .. }) => Err(format!(
                "its newest backup, {number} of {at}, is of an unrelated journal. Set another directory or prefix in \
                 BACKUP_DIR. If this journal has replaced that one, run `backup` once"
            )),
        }
    }

    /// Checks the node at intervals until it shuts down. With a schedule, the timer of the backups does that.
    pub(super) async fn watch(self: Arc<Self>, commands: Arc<Commands>) {
        let mut rounds = 0_u32;
        let mut is_failing = false;
        while commands.node.lifecycle.check().is_ok() {
            let checked = self.check(&commands).await;
            if let Err(why) = &checked
                && !is_failing
            {
                self.log_postponed(why);
            }
            is_failing = checked.is_err();
            let _ = timeout(&*self.host, PAUSES.longest(rounds), self.resumed()).await;
            rounds = rounds.saturating_add(1);
        }
    }

    /// Completes when an operator has resumed the journal.
    pub(super) async fn resumed(&self) {
        self.resumes.changed().await;
    }

    /// Reads the store. `pending` is a restore that the journal has not recorded yet.
    async fn survey(&self, pending: Option<RestorePoint>) -> Result<Survey, BackupError> {
        let ancestry = Ancestry::read(&*self.journal).await?.with_pending(pending);
        let backups = self.backups.clone();
        let files = self.host.files();
        on_thread(&*self.host, async move { backups.survey(&files, Some(&ancestry)) }).await
    }

    /// Judges `survey`. A node that seems to fail first catches up with its cluster, for at most `wait`.
    async fn compare(
        &self,
        survey: Survey,
        pending: Option<RestorePoint>,
        wait: Duration,
    ) -> Result<Comparison, Undecided> {
        let journal = &*self.journal;
        let mut is_current = false;
        loop {
            let ancestry = Ancestry::read(journal).await.map_err(Undecided::Unreadable)?;
            let ancestry = ancestry.with_pending(pending);
            let applied = journal.applied().get();
            let refusal = self.refusal(&ancestry, &survey).await;
            let refusal = refusal.map_err(Undecided::Unreadable)?;
            if let (None, Some(own)) = (&refusal, &survey.own) {
                self.continued_at_ms.store(own.at.as_millis(), Ordering::Relaxed);
            }
            let is_final =
                |refusal: &Refusal| refusal.is_final(applied, ancestry.incarnation, &survey);
            if is_current || refusal.as_ref().is_none_or(is_final) {
                return Ok(Comparison { survey, ancestry, refusal });
            }
            catch_up(&*self.host, journal, wait).await.map_err(Undecided::Lagging)?;
            is_current = true;
        }
    }

    /// Reverses a replacement that a `resume` has decided while this journal served, so that the restored journal stops
    /// instead. Clients of this one may have commands that the other lacks.
    async fn outlive_resumed_copy(
        &self,
        commands: &Commands,
        comparison: &mut Comparison,
    ) -> Result<(), BackupError> {
        let Comparison { survey, ancestry, refusal } = comparison;
        let Some(Refusal::Replaced(replacement)) = *refusal else { return Ok(()) };
        let node = &commands.node;
        let passed_ago = self.host.wall_ms().abs_diff(self.passed_at_ms.load(Ordering::Relaxed));
        if !replacement.is_presumed
            || Duration::from_millis(passed_ago) > SERVED_WITHIN
            || may_be_copy(commands).await?
            // The survivor of a lost cluster runs too, but has no quorum.
            || node.confirmed_head(node.limits.deadline).await.is_err()
        {
            return Ok(());
        }
        survey.succeed(ancestry, Timestamp::from_millis(self.host.wall_ms()));
        self.store_decisions(survey).await?;
        tracing::warn!(
            "the restored journal {:x} was resumed with this node's BACKUP_DIR. It now stops, since this one still serves",
            replacement.by
        );
        *refusal = self.refusal(ancestry, survey).await?;
        Ok(())
    }

    /// True if `backup`, which the journal lacks, has followed one that it has. The node was not behind at its start.
    fn is_of_running_copy(&self, backup: &Backup) -> bool {
        let continued_at_ms = self.continued_at_ms.load(Ordering::Relaxed);
        continued_at_ms != 0 && continued_at_ms <= backup.at.as_millis()
    }

    async fn refusal(
        &self,
        ancestry: &Ancestry,
        survey: &Survey,
    ) -> Result<Option<Refusal>, Fault> {
        let is_new = self.is_founder.load(Ordering::Relaxed);
        Refusal::find(&*self.journal, ancestry, survey, is_new).await
    }

    fn may_insist(&self, survey: &Survey) -> bool {
        self.backups.insists() && !survey.was_insisted && !self.is_decided.load(Ordering::Relaxed)
    }

    /// Records that the journal serves despite its refusals, so that other nodes and later starts need no option.
    async fn insist(
        &self,
        commands: &Commands,
        comparison: &mut Comparison,
    ) -> Result<(), BackupError> {
        let Comparison { survey, ancestry, refusal } = comparison;
        let journal = &*self.journal;
        while let Some(reason) = refusal.take() {
            let cause = reason.cause(&self.backups);
            tracing::warn!("this node serves because of BACKUP_FOUND_ANYWAY, although {cause}");
            // Another journal has done work that this one would repeat. An unrelated one has shared none with it.
            if !matches!(reason, Refusal::Unrelated(_)) {
                hold::impose(commands, &format!("this journal was started although {cause}"))
                    .await?;
            }
            match reason {
                Refusal::Behind(backup) | Refusal::Unrelated(backup) => {
                    let offset = journal.applied().get();
                    survey.waive(&backup, ancestry.incarnation, offset, journal.stamp(offset)?);
                }
                Refusal::Replaced(_) | Refusal::Overtaken(_) => {
                    survey.succeed(ancestry, Timestamp::from_millis(self.host.wall_ms()));
                }
            }
            *refusal = self.refusal(ancestry, survey).await?;
        }
        self.store_decisions(survey).await
    }

    /// Completes a check that the journal has passed. A resumed restore now replaces its original.
    async fn go_on(
        &self,
        commands: &Commands,
        comparison: Comparison,
    ) -> Result<Survey, BackupError> {
        let Comparison { mut survey, ancestry, .. } = comparison;
        let journal = &*self.journal;
        self.end_decision(&survey).await?;
        if !survey.is_missing && survey.awaits_succession(&ancestry) && is_resumed(journal).await? {
            self.repeat_erasures(commands).await?;
            // Judged again, since `resume` may have come after the comparison.
            if self.refusal(&ancestry, &survey).await?.is_none() {
                survey.presume_succession(&ancestry, Timestamp::from_millis(self.host.wall_ms()));
                self.store_decisions(&survey).await?;
                tracing::info!(
                    "noted beside the backups that this journal has replaced its original"
                );
            }
        }
        Ok(survey)
    }

    /// Erases the people whom the original of a restored journal has erased since the restore.
    async fn repeat_erasures(&self, commands: &Commands) -> Result<(), BackupError> {
        let listed = read_listed(&self.host, &self.journal, &self.backups);
        let listed = on_background_thread(&*self.host, listed).await?;
        repeat_listed(commands, &self.backups, &listed).await?;
        Ok(())
    }

    /// Leaves out a backup that an operator has given up, so that the schedule makes the next one at once.
    fn without_waived(&self, mut survey: Survey) -> Result<Survey, Fault> {
        if let Some(own) = &survey.own
            && is_waived(&*self.journal, &survey, own)?
        {
            survey.own = None;
        }
        Ok(survey)
    }

    /// Uses up the option to insist. This follows the decisions, so that a node that finds it used finds them too.
    async fn end_decision(&self, survey: &Survey) -> Result<(), BackupError> {
        if !survey.is_missing && !self.is_decided.load(Ordering::Relaxed) {
            self.note_insisting(survey).await?;
            self.is_decided.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn note_insisting(&self, survey: &Survey) -> Result<(), BackupError> {
        let backups = self.backups.clone();
        let files = self.host.files();
        let survey = survey.clone();
        on_thread(&*self.host, async move { backups.note_insisting(&files, &survey).await }).await
    }

    async fn store_decisions(&self, survey: &Survey) -> Result<(), BackupError> {
        let backups = self.backups.clone();
        let files = self.host.files();
        let survey = survey.clone();
        on_thread(&*self.host, async move { backups.store_decisions(&files, &survey).await }).await
    }

    /// Fails the node, and closes its journal, in case the program does not await the failure.
    fn stop_node(&self, commands: &Commands, fault: &Fault) {
        if commands.ids.superseded.set(fault.clone()).is_ok() {
            tracing::error!(node = %commands.node.name, "{}", fault.message());
            let journal = self.journal.clone();
            drop(self.host.spawn("backup-gate", Box::pin(async move { journal.shutdown().await })));
        }
    }

    /// Awaits a request of a starting node to the store. Logs a failure, and returns `None` then.
    async fn in_time<T>(&self, request: impl Future<Output = Result<T, BackupError>>) -> Option<T> {
        match timeout(&*self.host, ANSWER_WAIT, request).await {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(error)) => self.log_postponed(&error.to_string()),
            Err(_) => self.log_postponed("the store does not answer"),
        }
        None
    }

    fn log_postponed(&self, why: &str) {
        let dir = self.backups.dir().display();
        tracing::warn!(%dir, why, "cannot compare the journal with its backups; trying again later");
    }
}

/// True if the directory is missing, and must not be created.
pub(super) fn lacks_volume(backups: &Backups, survey: &Survey) -> bool {
    survey.is_missing && may_be_on_volume(backups.dir())
}

/// False for a bare name, such as `backups`, which has no mount point above it.
pub(super) fn may_be_on_volume(dir: &Path) -> bool {
    dir.parent() != Some(Path::new(""))
}

/// Why a survey could not be judged.
enum Undecided {
    Lagging(Fault),
    /// The journal is damaged, and may be repaired.
    Unreadable(Fault),
}
