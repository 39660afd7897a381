//! Records that an attempt at a job has failed. [`retry::decide`](crate::retry::decide) says what follows:
//!
//! | it decides | the effect | in |
//! |---|---|---|
//! | to retry, or to postpone | stores the failure, and moves the job's pointer to the next attempt | [`DueJob::record_failure`] |
//! | to give up | [ends](super::ending) the job, by default as a dead letter | [`DueJob::give_up`] |
//!
//! Nothing sleeps here: the scheduler starts a new worker when the moved pointer is due. A job that has expired ends
//! here too, without an attempt.

use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode};

use super::due_job::DueJob;
use super::ending::{End, Fate};
use super::report::AttemptReport;
use crate::Pausable;
use crate::base::attempt_failure::AttemptFailure;
use crate::command::commit::Writes;
use crate::jobs::policy::has_passed;
use crate::jobs::recurring;
use crate::jobs::remote::{self, Withdrawal};
use crate::jobs::schedules::Occurrence;
use crate::jobs::stored::StoredJob;
use crate::retry::{Next, Policy, WorkClass};
use crate::scheduler::refusals;
use crate::scheduler::time::Now;

/// The wait before a job fetches the answer that its withdrawal has found.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

impl DueJob<'_> {
    /// Records that the attempt has failed with `error`. `occurrence` is set if a schedule has made the job.
    pub(super) async fn record_failure(
        mut self,
        error: &AttemptFailure,
        occurrence: Option<Occurrence<'_>>,
    ) -> Result<(), Fault> {
        let attempted_at = self.job.offset;
        if self.job.record.schedule.is_some() {
            Box::pin(self.adopt_changed_schedule(error)).await?;
        }
        let commands = &self.scheduler.commands;
        let context = self.context.clone();
        let report = AttemptReport::new(self.jobs, self.name, &self.job.record, &context);

        let policy = self.retry_policy(occurrence);
        let next = self.job.record.failures.add(&policy, error, commands);
        if next == Next::DeadLetter {
            return self.give_up(error).await;
        }
        if let Next::Postponed(wait) = next {
            report.postponed(&self.job.record.failures, wait);
            // A changed schedule has a new pointer, which is due and cannot be parked. So it records its wait.
            if let Some(callee) = refusals::guard_of(error)
                && self.job.offset == attempted_at
            {
                refusals::set_awaited(callee);
                return Ok(());
            }
        }

        let failures = self.job.record.failures.clone();
        let writes = self.job.retry_later(commands);
        // A conflict means that the attempt has committed in spite of its error, or that the job was replaced or
        // removed. Either way, nothing is left to record.
        let is_recorded = commands.committer.commit_writes(writes, &context).await?.is_some();
        if !matches!(next, Next::Postponed(_)) {
            report.failed(&failures, &error.to_string(), is_recorded);
        }
        Ok(())
    }

    /// Goes on with the current record if `tx.schedule` has rewritten this occurrence during the attempt. Otherwise the
    /// failure would not count, and the occurrence would run again at once.
    async fn adopt_changed_schedule(&mut self, error: &AttemptFailure) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let attempted = &self.job.record;
        // In these cases the change itself may have made the attempt fail.
        let has_tx =
            attempted.remote.is_none() && !scheduler.catalog.is_plain(&attempted.command.name);
        if has_tx || error.hints().code == Some(FaultCode::Contention) {
            return Ok(());
        }
        let Some(mut current) = StoredJob::read(scheduler.journal(), self.name).await? else {
            return Ok(());
        };
        let is_same = current.record.id == attempted.id
            && current.record.command.name == attempted.command.name;
        if is_same && current.offset != self.job.offset {
            let mut removal = current.removal();
            recurring::write_next(&scheduler.commands, self.name, &current.record, &mut removal)?;
            self.removal = removal;
            self.job = current;
        }
        Ok(())
    }

    /// The policy of the job. A pause of its command or of its schedule restarts `limits.retry_period`.
    fn retry_policy(&self, occurrence: Option<Occurrence<'_>>) -> Policy {
        let commands = &self.scheduler.commands;
        let record = &self.job.record;
        let now_ms = commands.node.host.wall_ms();
        let policy = Policy::new(WorkClass::Job, record.policy().retry(), &commands.node.limits)
            .after_pause(commands.pauses.unpaused_for(
                Pausable::Sends,
                &record.command.name,
                now_ms,
            ));
        let Some(occurrence) = occurrence else { return policy };
        policy.after_pause(commands.pauses.unpaused_for(
            Pausable::Schedule,
            occurrence.schedule(),
            now_ms,
        ))
    }

    /// Ends the job, whose last attempt has failed with `error`.
    async fn give_up(mut self, error: &AttemptFailure) -> Result<(), Fault> {
        let commands = &self.scheduler.commands;
        // A follow-up must not run beside a late attempt, so the other application first promises to make none.
        if self.job.record.or_else.is_some() && self.may_have_run_elsewhere(error) {
            let withdrawal =
                remote::withdraw(&self.jobs.calls, self.name, &self.job.record, &self.context);
            let withdrawal = Box::pin(withdrawal).await;
            match withdrawal {
                Withdrawal::Confirmed => self.job.record.remote = None,
                Withdrawal::TooLate => {
                    let due = Now::of(commands).after(ANSWER_WAIT);
                    let writes = self.job.rewrite(commands, Some(due));
                    return commands.committer.commit_writes(writes, &self.context).await.map(drop);
                }
                Withdrawal::Unanswered => {}
            }
        }

        let fate = self.commit_end(End::Failed(error)).await?;
        let report = AttemptReport::new(self.jobs, self.name, &self.job.record, &self.context);
        report.gave_up(&self.job.record.failures, &error.to_string(), fate);
        Ok(())
    }

    /// Drops the job if it has expired. Returns false if it has not.
    pub(super) async fn drop_if_expired(&self) -> Result<bool, Fault> {
        let has_expired = has_passed(&self.scheduler.commands, self.job.record.expiry()).await;
        if has_expired {
            self.drop_expired().await?;
        }
        Ok(has_expired)
    }

    /// Removes the job, and reports it as expired.
    pub(super) async fn drop_expired(&self) -> Result<(), Fault> {
        if self.commit_end(End::Expired).await?.is_some() {
            AttemptReport::new(self.jobs, self.name, &self.job.record, &self.context).expired();
        }
        Ok(())
    }

    /// Commits the `end` of the job. Returns `None` if an attempt has committed in spite of its error, or if the job
    /// was replaced or removed.
    async fn commit_end(&self, end: End<'_>) -> Result<Option<Fate>, Fault> {
        let commands = &self.scheduler.commands;
        let records_failure = self.records_failure(Duration::ZERO).await?;
        let (mut ending, ended) = self.ending(end, records_failure);
        let apart = take_apart(&mut ending, ended.fate);
        let mut writes = self.removal.clone();
        writes.append(ending);
        if commands.committer.commit_writes(writes, &self.context).await?.is_none() {
            return Ok(None);
        }
        self.count_end(ended.fate);

        if let Some(apart) = apart {
            // The sleep gives a simulated run the time to stop the node between the two effects.
            commands.node.host.sleep(Duration::from_millis(200)).await;
            commands.committer.commit_writes(apart, &self.context).await?;
        }
        Ok(Some(ended.fate))
    }
}

/// Takes from `ending` what an active failpoint commits in a second effect.
fn take_apart(ending: &mut Writes, fate: Fate) -> Option<Writes> {
    match fate {
        Fate::FollowedUp if Failpoint::FollowUpApart.is_active() => Some(std::mem::take(ending)),
        Fate::DeadLetter if Failpoint::FailureEventApart.is_active() => {
            Some(Writes { events: std::mem::take(&mut ending.events), ..Writes::default() })
        }
        _ => None,
    }
}
