//! Makes one attempt at a due job, and records the result in the journal.
//!
//! | the attempt | the effect |
//! |---|---|
//! | gets a reply or a rejection, or begins a saga | [ends](super::ending) the job |
//! | [fails](super::failure) | makes the job due later, or ends it |
//!
//! Each of these effects has the condition that the job's record is unchanged. So the result of an attempt never
//! overwrites a job that has replaced this one meanwhile.

use std::pin::pin;

use catga_engine::IdempotencyKey;
use catga_vocabulary::{Context, Fault, Offset};

use super::ending::{Ended, Fate};
use super::handler::Handled;
use super::report::{AttemptReport, streak_subjects};
use crate::base::attempt_failure::{AttemptFailure, OwnError};
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::supervisor::{Interrupted, Work};
use crate::base::work_error::WorkError;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::jobs::progress::ProgressWatch;
use crate::jobs::schedules::Occurrence;
use crate::jobs::stored::StoredJob;
use crate::jobs::{JobRuntime, recurring, remote};
use crate::scheduler::time::Now;
use crate::scheduler::{NO_TIME_LIMIT, Scheduler};

/// A job that this node is about to attempt.
pub(super) struct DueJob<'a> {
    pub(super) jobs: &'a JobRuntime,
    pub(super) scheduler: &'a Scheduler,
    /// The supervisor's handle for all jobs of this command.
    pub(super) work: &'a Work,
    pub(super) name: &'a str,
    pub(super) job: StoredJob,
    /// The context in which the handler runs.
    pub(super) context: Context,
    /// The writes that remove the job at its end, on condition that its record is unchanged. For a schedule, they
    /// also write the next occurrence.
    pub(super) removal: Writes,
}

impl DueJob<'_> {
    /// Makes one attempt, and records its success or its failure.
    ///
    /// A failed attempt is no error of this function. It fails only if the journal cannot be read or written.
    pub(super) async fn run(mut self) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let commands = &scheduler.commands;
        let may_be_remote = self.job.record.remote.is_some() || !self.jobs.calls.links.0.is_empty();
        if may_be_remote && remote::rebind(&self.jobs.calls, &mut self.job.record).await? {
            // `rebind` has changed which application runs the job, and that must be recorded before any attempt. The
            // rewritten job is due at once, so the scheduler runs it again right away.
            let writes = self.job.rewrite(commands, Some(Now::of(commands).ready()));
            return commands.committer.commit_writes(writes, &self.context).await.map(drop);
        }

        // Find out whether a schedule has made this job. Do that before the attempt: a schedule remembers only its
        // latest job, and may make the next as soon as this one has ended.
        let occurrence =
            Occurrence::find(self.jobs, &self.job.record.command.name, self.name).await?;
        let texts = &scheduler.node.error_texts;
        let watch = texts.watch();
        let ended = match self.attempt().await {
            Ok(ended) => ended,
            Err(error) if error.own == Some(OwnError::Expired) => {
                return Box::pin(self.drop_expired()).await;
            }
            Err(error) => {
                let error = error.cleaned(texts, watch);
                return Box::pin(self.record_failure(&error, occurrence)).await;
            }
        };

        self.count_end(ended.fate);
        AttemptReport::new(self.jobs, self.name, &self.job.record, &self.context).answered(&ended);
        // Only a saga reports a failure to its schedule. An earlier release may have left such a report for any command.
        if let Some(occurrence) = occurrence
            && !scheduler.catalog.is_saga(&self.job.record.command.name)
        {
            let is_success = true;
            Box::pin(occurrence.answered(is_success)).await;
        }
        Ok(())
    }

    /// Corrects the leader's estimate of the number of jobs, once the end of this one is committed.
    pub(super) fn count_end(&self, fate: Fate) {
        let estimate = &self.scheduler.commands.sends;
        match (self.job.record.schedule.is_some(), fate == Fate::DeadLetter) {
            (false, false) => estimate.add(-1),
            (true, true) => estimate.add(1),
            _ => {}
        }
    }

    /// Runs the command under the supervisor, and ends the job if the handler answers.
    async fn attempt(&self) -> Result<Ended, AttemptFailure> {
        let scheduler = self.scheduler;
        let record = &self.job.record;
        let time_limit = if scheduler.catalog.is_plain(&record.command.name) {
            record.policy().attempt_timeout().unwrap_or(scheduler.node.limits.attempt_timeout)
        } else {
            // The deadline of the command bounds a handler with a `Tx`.
            NO_TIME_LIMIT
        };
        // The supervisor counts crashes per `item`. An operator's retry rewrites the job's record, so including the
        // record's offset restarts the count.
        let item = (record.id.as_str(), self.job.offset.0);
        let mut progress = ProgressWatch::new(&self.jobs.scheduler, self.name, &self.job);
        let attempted = {
            let handler = pin!(self.call_handler());
            let handler = pin!(progress.scope(handler));
            if record.remote.is_some() {
                // Bypass the supervisor: a handler in another application cannot crash this process.
                Ok(handler.await)
            } else {
                self.work.attempt(item, time_limit, handler).await
            }
        };
        // The outer error is an interruption, such as a timeout. The inner one comes from the handler.
        let Handled { ended, uncommitted, ending, saga_key } =
            attempted.map_err(|why| self.interruption_error(why))??;

        // The handler has answered, so reset the supervisor's counts of failures in a row. Do that before the commit,
        // which fails if the job was replaced meanwhile.
        for subject in streak_subjects(&record.command.name, Some(self.name)) {
            scheduler.node.supervisor.streaks.end(subject);
        }
        if let Some(writes) = uncommitted {
            // Only the commit is retried, so that a full disk does not make the handler run again.
            let commit =
                || Box::pin(self.commit_success(writes.clone(), &ending, saga_key.as_ref()));
            let committed = scheduler.retrying(self.work, commit).await.flatten();
            committed.ok_or_else(|| AttemptFailure::transient(changed_meanwhile()))?;
        }
        Ok(ended)
    }

    /// The error of an attempt that has not returned. A timeout names the job's own option, if that is the limit.
    #[cold]
    fn interruption_error(&self, why: Interrupted) -> AttemptFailure {
        match why {
            Interrupted::TimedOut(limit)
                if self.job.record.policy().attempt_timeout().is_some() =>
            {
                let text = format!("{TIMED_OUT} {limit:?} (the send's `attempt_timeout`)");
                AttemptFailure::transient(WorkError { text, ..why.into() })
                    .with_own(OwnError::TimedOut)
            }
            why => why.into(),
        }
    }

    /// Commits the `writes` that remove the job, together with its `ending`. Returns `None` after a conflict that
    /// cannot be resolved.
    async fn commit_success(
        &self,
        writes: Writes,
        ending: &Writes,
        saga_key: Option<&IdempotencyKey>,
    ) -> Result<Option<()>, Fault> {
        let commands = &self.scheduler.commands;
        let attempted = &self.job.record;
        if self.commit(writes, ending, saga_key).await?.is_some() {
            return Ok(Some(()));
        }

        // The commit had a conflict. If the job has a saga key, another job or a call may just have begun the saga
        // with that key. Call the handler again: it now finds that saga, and returns writes that only remove the job.
        if attempted.key.is_some()
            && let Ok(Handled { uncommitted: Some(writes), saga_key, .. }) =
                Box::pin(self.call_handler()).await
        {
            return Ok(self.commit(writes, ending, saga_key.as_ref()).await?.map(drop));
        }

        // The conflict may also come from an operator's retry that rewrote the record just as the attempt began, or
        // from a change of its schedule. A handler without a `Tx` has done its work in spite of the conflict. In that
        // case, remove the rewritten record, or the handler would run a second time.
        let is_plain = self.scheduler.catalog.is_plain(&attempted.command.name);
        let current = Box::pin(StoredJob::read(&*commands.node.journal, self.name)).await?;
        let Some(mut current) = current else { return Ok(None) };
        let is_same_job = current.record.id == attempted.id
            && (current.record.sent_at == attempted.sent_at || attempted.schedule.is_some());
        let has_run_here = is_plain && current.record.remote.is_none();
        if !is_same_job || !has_run_here {
            return Ok(None);
        }
        let mut removal = current.removal();
        recurring::write_next(commands, self.name, &current.record, &mut removal)?;
        Ok(self.commit(removal, ending, None).await?.map(drop))
    }

    fn commit(
        &self,
        mut writes: Writes,
        ending: &Writes,
        saga_key: Option<&IdempotencyKey>,
    ) -> impl Future<Output = Result<Option<Offset>, Fault>> {
        writes.append(ending.clone());
        self.scheduler.commands.committer.commit_writes_with(writes, &self.context, saga_key)
    }
}
