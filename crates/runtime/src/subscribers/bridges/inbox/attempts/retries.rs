//! Follows a failed attempt at a message of an inbox with a wait, or gives the message up. A message that is given up
//! becomes a dead letter.

use std::time::Duration;

use catga_vocabulary::{Fault, FaultCode, FaultKind};

use super::{Arrival, PendingMessage};
use crate::base::attempt_failure::{AttemptFailure, FailureKind};
use crate::base::race::race;
use crate::base::supervisor::Attempt;
use crate::base::work_error::WorkError;
use crate::command::catalog::JoinedError;
use crate::retry::{Next, Policy, Tally, WorkClass, decide};
use crate::subscribers::bridges::inbox::intake::{Intake, Interruption};
use crate::subscribers::bridges::monitor::RetriedItem;

/// The failures of one message so far.
#[derive(Default)]
pub(super) struct MessageRetries {
    /// On the host's monotonic clock.
    tally: Tally,
    /// Lets the supervisor see how long this message has been failing. Set only if other messages run concurrently,
    /// since their progress would hide the stall.
    stall_watch: Option<Attempt>,
    /// Lets an operator skip the message. Set at the first failure.
    retried: Option<RetriedItem>,
}

impl MessageRetries {
    pub(super) fn failed_attempts(&self) -> u32 {
        self.tally.attempts
    }

    /// Notes that an attempt has failed with `error`, and waits until the next one is due.
    ///
    /// If the command is given up, the error replaces it in `pending`, so the next attempt records the message as
    /// failed.
    pub(super) async fn after_failure(
        &mut self,
        intake: &Intake<'_>,
        arrival: &Arrival<'_>,
        pending: &mut PendingMessage,
        error: AttemptFailure,
    ) -> Result<(), Interruption> {
        let retried = self.retried.get_or_insert_with(|| intake.target.monitor.begin_retries());
        if arrival.limit.is_some() {
            self.stall_watch.get_or_insert_with(|| arrival.work.watch(None));
        }
        // A message that is already given up cannot be given up again: recording its failure is retried for ever.
        if pending.command.is_err() {
            return intake.back_off(arrival.work, &error).await;
        }

        let commands = &intake.handlers.commands;
        let inbox = &intake.target.inbox;
        let host = intake.host();
        let now = host.now();
        let policy = Policy::new(WorkClass::Bridge, inbox.policy.retry, &commands.node.limits);
        let kind = if retried.is_skipped() { FailureKind::Permanent } else { error.kind };
        let wait = match decide(&policy, &mut self.tally, kind, error.hints(), now, host.random()) {
            Next::Postponed(wait) => {
                intake.back_off(arrival.work, &error).await?;
                wait
            }
            Next::Retry(wait) => {
                let name = &arrival.name;
                tracing::warn!(
                    bridge = inbox.name,
                    attempts = self.tally.attempts,
                    error = error.to_string(),
                    correlation_id = pending.context.correlation.as_deref(),
                    "the command of {name} failed"
                );
                wait
            }
            Next::DeadLetter => {
                pending.command = Err(error.to_string());
                return Ok(());
            }
        };
        race(intake.stopped(), retried.wait_until(host, now.saturating_add(wait))).await
    }
}

/// Classifies the error of a message's command.
pub(super) fn classify(error: JoinedError) -> AttemptFailure {
    if let JoinedError::Fault(fault) = error {
        return AttemptFailure::new(kind_of(&fault), fault.into());
    }
    // The text of a rejection may read like the fault of an outage, which would stop the inbox for ever.
    let mut error = WorkError::from(error);
    error.hints.code = None;
    AttemptFailure::transient(error)
}

fn kind_of(fault: &Fault) -> FailureKind {
    match (fault.code(), fault.kind()) {
        // A slow handler can cause a missed deadline.
        (FaultCode::DeadlineBeforeStart, _) => FailureKind::Transient,
        // Such a fault could hit any message.
        (code, _) if code == FaultCode::Expired || fault.is_retryable() => {
            FailureKind::Postponed(Duration::ZERO)
        }
        (_, FaultKind::Invalid | FaultKind::Denied | FaultKind::TooLarge) => FailureKind::Permanent,
        _ if fault.is_permanent() => FailureKind::Permanent,
        _ => FailureKind::Transient,
    }
}
