//! Records that an attempt at a send has failed, and drops a send that has expired.
//!
//! | the attempt | by default | with the send's own `Retry` |
//! |---|---|---|
//! | waits for its turn at a guard's rate limit | does not count | does not count |
//! | is postponed by an open circuit breaker | does not count | counts |
//! | fails during an outage of the node | counts, and restarts `limits.retry_period` | does not count |
//! | finds the node overloaded | counts | does not count for `limits.retry_period` |
//! | fails with another transient error | counts | counts |
//! | is the last one | after failing for `limits.retry_period` | as the policy says |
//!
//! After the last attempt or a permanent error, the send is a dead letter: its record is written again without a due
//! time and without a pointer, so no worker starts for it until an operator retries it.

use std::time::Duration;

use catga_core::{Due, Fault, FaultCode, Retry};
use catga_journal::failpoints::Failpoint;

use super::due_send::DueSend;
use super::report::AttemptReport;
use crate::Pausable;
use crate::base::failure_events::SendFailure;
use crate::base::job_error::{JobError, JobErrorKind, OwnError};
use crate::command::commit::Writes;
use crate::command::stored::derived_key;
use crate::scheduler::Scheduler;
use crate::scheduler::failures::{OUTAGE_WAIT, UnderPolicy};
use crate::scheduler::time::Now;
use crate::sends::policy::has_passed;
use crate::sends::schedules::Occurrence;
use crate::sends::stored::StoredSend;

/// What follows a failed attempt.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    /// The attempt does not count, and is repeated after this time.
    Postponed(Duration),
    Retry,
    DeadLetter,
}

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

        let next = match (self.send.record.policy().retry(), UnderPolicy::of(error)) {
            (Some(retry), Some(UnderPolicy::Counts { wait_min })) => {
                self.count_by_policy(retry, error, wait_min)
            }
            (Some(_), Some(UnderPolicy::Waits(wait))) => Next::Postponed(wait),
            _ => self.count_by_default(error, occurrence),
        };
        if let Next::Postponed(wait) = next {
            self.send.record.failures.postpone(error, wait, commands);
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
            report.failed(&failures, &error.to_string(), next == Next::Retry, is_recorded);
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

    /// Counts the failure against the send's own policy.
    fn count_by_policy(&mut self, retry: Retry, error: &JobError, wait_min: Duration) -> Next {
        let commands = &self.scheduler.commands;
        let failures = &mut self.send.record.failures;
        // The node's overload is no failure of this send. But the wait has a limit, since a handler may make more sends
        // than `limits.sends` ever allows.
        let is_overload = error.hints().is_of_node();
        if is_overload && failures.note_overload(commands) {
            return Next::Postponed(wait_min.max(OUTAGE_WAIT));
        }
        let attempts = failures.attempts.saturating_add(1);
        let delay = retry.delay_after(attempts, commands.node.host.random()).max(wait_min);
        failures.add_with(delay, error, commands);
        // A delay may be long, so treat it like a timer: time in which no node ran counts towards it.
        failures.next_attempt.set_after = Now::of(commands).time_of(Due::After(delay)).set_after;
        if retry.allows_more_than(attempts) && !is_overload {
            Next::Retry
        } else {
            Next::DeadLetter
        }
    }

    /// Counts the failure against `limits.retry_period`, unless the attempt is postponed.
    fn count_by_default(&mut self, error: &JobError, occurrence: Option<Occurrence<'_>>) -> Next {
        if let JobErrorKind::Postponed(wait) = error.kind {
            return Next::Postponed(wait);
        }
        let scheduler = self.scheduler;
        let record = &mut self.send.record;
        let is_in_retry_period = record.failures.add(error, &scheduler.commands)
            || is_resumed_lately(scheduler, Pausable::Sends, &record.command.name)
            || occurrence.is_some_and(|occurrence| {
                is_resumed_lately(scheduler, Pausable::Schedule, occurrence.schedule())
            });
        if is_in_retry_period && error.kind == JobErrorKind::Transient {
            Next::Retry
        } else {
            Next::DeadLetter
        }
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

/// True if `name` is paused, or was resumed less than `limits.retry_period` ago. A failing send is then still retried,
/// since the retry period restarts when a pause ends.
fn is_resumed_lately(scheduler: &Scheduler, kind: Pausable, name: &str) -> bool {
    let node = &scheduler.node;
    let unpaused_for = scheduler.commands.pauses.unpaused_for(kind, name, node.host.wall_ms());
    unpaused_for < node.limits.retry_period
}
