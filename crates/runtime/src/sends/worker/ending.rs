//! The writes that tell the program how a send has ended: its [kept status](crate::sends::kept_status), and the event
//! [`SendFailed`]. They join the effect that ends the send, and are empty unless the program has asked for them.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Fault, Message, NewEvent};

use super::due_send::DueSend;
use crate::base::failure_events::{SendFailed, SendFailure, failure_event};
use crate::command::commit::Writes;
use crate::sends::kept_status::{KeptStatus, SendEnd};
use crate::sends::runtime::WantedAt;

/// A handler with a `Tx` records a rejection in its own effect, so the node must know beforehand whether the event is
/// wanted. It looks at most this often, and not before each such send.
pub(super) const WANTED_AGE_MAX: Duration = Duration::from_secs(1);

impl DueSend<'_> {
    /// True if a failure of this send records the event [`SendFailed`]. What the node has found out about the
    /// subscribers within `age_max` is used again.
    ///
    /// There is no event if the send has recorded one before an operator retried it, if another failure has led to the
    /// send, or if it repeats the compensation of a saga.
    pub(super) async fn records_failure(&self, age_max: Duration) -> Result<bool, Fault> {
        let record = &self.send.record;
        if record.is_failure_recorded
            || record.follows_failure()
            || record.compensated_saga.is_some()
        {
            return Ok(false);
        }

        let now = self.scheduler.node.host.now();
        let known = *self.sends.wanted.lock();
        if let Some(WantedAt { is_wanted, at }) = known
            && now.saturating_sub(at) < age_max
        {
            return Ok(is_wanted);
        }
        let is_wanted =
            (self.sends.is_failure_wanted)(&self.scheduler.commands, SendFailed::NAME).await?;
        *self.sends.wanted.lock() = Some(WantedAt { is_wanted, at: now });
        Ok(is_wanted)
    }

    /// The event for the end of this send by `reason`.
    pub(super) fn failure_event(&self, reason: SendFailure) -> NewEvent {
        let record = &self.send.record;
        // The record counts only the attempts that have no answer.
        let attempts = record.failures.attempts + u32::from(reason == SendFailure::Rejected);
        let (name, name_owner) = catga_core::split_owner(self.name);
        let name_owner = name_owner.map(String::from);
        let command = record.command.name.clone();
        failure_event(&SendFailed { name: name.to_owned(), name_owner, command, reason, attempts })
    }

    /// The writes for a handler that has answered. `answer` is `None` if the answer cannot be encoded, and `version` is
    /// that of the command in this release.
    pub(super) fn ending_by_answer(
        &self,
        answer: Option<&StepResult>,
        version: u32,
        records_failure: bool,
    ) -> Writes {
        let record = &self.send.record;
        let mut writes = Writes::default();
        if records_failure && matches!(answer, Some(StepResult::Rejection(_))) {
            writes.events.push(self.failure_event(SendFailure::Rejected));
        }

        let Some(mut status) = KeptStatus::of(record, SendEnd::AnswerLost) else { return writes };
        let may_be_saga =
            record.job.is_some() || self.scheduler.catalog.is_saga(&record.command.name);
        match answer {
            // The start of a saga is reported as an empty reply, also by another application.
            Some(StepResult::Reply(reply)) if reply.is_empty() && may_be_saga => {
                status.set_end(SendEnd::SagaBegun);
            }
            Some(answer) => status.set_answer(answer, version, &self.scheduler.node),
            None => {}
        }
        status.close(self.name, &self.scheduler.node, &mut writes);
        writes
    }

    /// The writes for a send that has expired.
    pub(super) async fn ending_by_expiry(&self) -> Result<Writes, Fault> {
        let mut writes = Writes::default();
        if self.records_failure(Duration::ZERO).await? {
            writes.events.push(self.failure_event(SendFailure::Expired));
        }
        if let Some(status) = KeptStatus::of(&self.send.record, SendEnd::Expired) {
            status.close(self.name, &self.scheduler.node, &mut writes);
        }
        Ok(writes)
    }
}
