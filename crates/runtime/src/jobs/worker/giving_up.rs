//! Ends a job that has no answer: after its last failure, or when it has expired.

use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::Fault;

use super::due_job::DueJob;
use super::ending::{End, Fate};
use super::report::AttemptReport;
use crate::base::attempt_failure::AttemptFailure;
use crate::command::commit::Writes;
use crate::jobs::policy::has_passed;
use crate::jobs::remote::{self, Withdrawal};
use crate::scheduler::time::Now;

/// The wait before a job fetches the answer that its withdrawal has found.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

impl DueJob<'_> {
    /// Ends the job, whose last attempt has failed with `error`.
    pub(super) async fn give_up(mut self, error: &AttemptFailure) -> Result<(), Fault> {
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
