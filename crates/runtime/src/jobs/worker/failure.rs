//! Records that an attempt at a job has failed. After the last attempt or a permanent error, the job is
//! [given up](super::giving_up).

use catga_vocabulary::{Fault, FaultCode};

use super::due_job::DueJob;
use super::report::AttemptReport;
use crate::Pausable;
use crate::base::attempt_failure::AttemptFailure;
use crate::jobs::recurring;
use crate::jobs::schedules::Occurrence;
use crate::jobs::stored::StoredJob;
use crate::retry::{Next, Policy, WorkClass};
use crate::scheduler::refusals;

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
            if let Some(callee) = refusals::cause_of(error)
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
}
