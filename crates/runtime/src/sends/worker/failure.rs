//! Records that an attempt at a send has failed, and drops a send that has expired.
//!
//! After the last attempt or a permanent error, the send is a dead letter: its record is written again without a due
//! time and without a pointer, so no worker starts for it until an operator retries it.

use std::time::Duration;

use catga_core::{Fault, FaultCode};
use catga_journal::failpoints::Failpoint;

use super::due_send::DueSend;
use super::report::AttemptReport;
use crate::Pausable;
use crate::base::failure_events::SendFailure;
use crate::base::job_error::{JobError, JobErrorKind, OwnError};
use crate::command::commit::Writes;
use crate::command::stored::derived_key;
use crate::retry::{Next, Policy, WorkClass};
use crate::sends::policy::has_passed;
use crate::sends::schedules::Occurrence;
use crate::sends::stored::StoredSend;

impl DueSend<'_> {
    /// Records that the attempt has failed with `error`. `occurrence` is set if a schedule has made the send.
    pub(super) async fn record_failure(
        mut self,
        error: &JobError,
        occurrence: Option<Occurrence<'_>>,
    ) -> Result<(), Fault> {
        let commands = &self.scheduler.commands;
        let context = self.context.clone();
        let report = AttemptReport::new(self.sends, self.name, &self.send.record, &context);
        self.adapt_record_to(error);

        let policy = self.retry_policy(occurrence);
        let next = self.send.record.failures.add(&policy, error, commands);
        if let Next::Postponed(wait) = next {
            report.postponed(&self.send.record.failures, wait);
        }

        let failures = self.send.record.failures.clone();
        let mut writes = if next == Next::DeadLetter {
            self.dead_letter().await?
        } else {
            self.send.retry_later(commands)
        };
        if Failpoint::FailureEventApart.is_active() && !writes.events.is_empty() {
            let events = std::mem::take(&mut writes.events);
            if commands.committer.commit_writes(writes, &context).await?.is_none() {
                return Ok(());
            }
            // The sleep gives a simulated run the time to stop the node between the two effects.
            commands.node.host.sleep(Duration::from_millis(200)).await;
            writes = Writes { events, ..Writes::default() };
        }
        // A conflict means that the attempt has committed in spite of its error, or that the send was replaced or
        // removed. Either way, nothing is left to record.
        let is_recorded = commands.committer.commit_writes(writes, &context).await?.is_some();
        if !matches!(next, Next::Postponed(_)) {
            report.failed(&failures, &error.to_string(), next != Next::DeadLetter, is_recorded);
        }
        Ok(())
    }

    /// Drops the send if it has expired. Returns false if it has not.
    pub(super) async fn drop_if_expired(&self) -> Result<bool, Fault> {
        let has_expired = has_passed(&self.scheduler.commands, self.send.record.expiry()).await;
        if has_expired {
            self.drop_expired().await?;
        }
        Ok(has_expired)
    }

    /// Removes the send, and reports it as expired.
    pub(super) async fn drop_expired(&self) -> Result<(), Fault> {
        let commands = &self.scheduler.commands;
        let mut writes = self.removal.clone();
        writes.append(self.ending_by_expiry().await?);
        if commands.committer.commit_writes(writes, &self.context).await?.is_some() {
            commands.sends.add(-1);
            AttemptReport::new(self.sends, self.name, &self.send.record, &self.context).expired();
        }
        Ok(())
    }

    /// The policy of the send. A pause of its command or of its schedule restarts `limits.retry_period`.
    fn retry_policy(&self, occurrence: Option<Occurrence<'_>>) -> Policy {
        let commands = &self.scheduler.commands;
        let record = &self.send.record;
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

    /// The writes that make the send a dead letter.
    async fn dead_letter(mut self) -> Result<Writes, Fault> {
        let mut writes = Writes::default();
        if self.records_failure(Duration::ZERO).await? {
            writes.events.push(self.failure_event(SendFailure::DeadLetter));
            self.send.record.is_failure_recorded = true;
        }
        writes.append(self.send.rewrite(&self.scheduler.commands, None));
        Ok(writes)
    }

    /// Changes the record in memory after an attempt has failed with `error`, so that a retry by an operator does not
    /// fail for the same reason. It also notes whether the attempts have crashed the process.
    fn adapt_record_to(&mut self, error: &JobError) {
        let StoredSend { record, offset, .. } = &mut self.send;
        if error.own == Some(OwnError::NoSaga) {
            record.key = None;
        }

        // Give the send a new id if a retry under the old id would fail again. That is so if a saga already has this id
        // as its key, or if another application has recorded a final error under the id and would only repeat that
        // error. A call that has expired without an answer keeps its id: it may have run, and would run a second time
        // under a new id.
        let is_recorded_by_callee =
            record.job.is_some() && error.hints().code != Some(FaultCode::Expired);
        let is_id_used = error.own == Some(OwnError::SagaExists) || is_recorded_by_callee;
        if error.kind == JobErrorKind::Permanent && is_id_used {
            record.id = derived_key(&format!("{}/{offset}", record.id));
            record.job = None;
        }

        record.failures.is_by_crash = error.own == Some(OwnError::Crashed);
    }
}
