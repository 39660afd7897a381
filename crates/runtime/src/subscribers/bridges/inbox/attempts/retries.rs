//! Decides what follows a failed attempt at a message of an inbox: a wait and another attempt, or giving up.
//!
//! An ordinary error is retried a limited number of times, and a retryable fault for a limited time. An unavailable
//! journal or view is awaited for as long as it lasts. A message that is given up becomes a dead letter.

use std::time::Duration;

use catga_core::{FaultCode, FaultKind};

use super::{Arrival, PendingMessage};
use crate::base::supervisor::{Attempt, BACKOFF, Interrupted};
use crate::base::work_error::WorkError;
use crate::command::catalog::JoinedError;
use crate::subscribers::bridges::inbox::intake::Intake;
use crate::subscribers::bridges::monitor::RetriedItem;

/// Why an attempt at a message has failed.
pub(super) enum AttemptError {
    /// A retryable fault, such as an overload, which could hit any message. It does not count as an attempt.
    Outage(WorkError),
    /// An ordinary error, which counts against `limits.delivery_attempts`.
    Failed(WorkError),
    /// Another attempt would fail in the same way.
    Permanent(WorkError),
}

/// The failures of one message so far.
#[derive(Default)]
pub(super) struct MessageRetries {
    /// The failures that count against `limits.delivery_attempts`.
    failed_attempts: u32,
    /// When the current series of retryable faults began. `limits.retry_period` is measured from here.
    outage_since: Option<Duration>,
    /// Lets the supervisor see how long this message has been failing. Set only if other messages run concurrently,
    /// since their progress would hide the stall.
    stall_watch: Option<Attempt>,
    /// Lets an operator skip the message. Set at the first failure.
    retried: Option<RetriedItem>,
}

/// The wait before the next attempt.
pub(super) struct RetryWait {
    pub(super) backoff: Duration,
    /// The earliest time that the error allows for a retry, by the host's monotonic clock. An operator's skip ends
    /// this part of the wait.
    pub(super) not_before: Duration,
}

impl MessageRetries {
    pub(super) fn failed_attempts(&self) -> u32 {
        self.failed_attempts
    }

    /// True once an operator has skipped the message.
    pub(super) fn is_skipped(&self) -> bool {
        self.retried.as_ref().is_some_and(RetriedItem::is_skipped)
    }

    /// Notes that an attempt has failed with `error`, and returns the wait before the next attempt.
    ///
    /// Returns `None` if the command is given up. The error then replaces the command in `pending`, so the next attempt
    /// records the message as failed.
    pub(super) fn after_failure(
        &mut self,
        intake: &Intake<'_>,
        arrival: &Arrival<'_>,
        pending: &mut PendingMessage,
        error: AttemptError,
    ) -> Option<RetryWait> {
        let limits = &intake.handlers.commands.node.limits;
        let now = intake.host().now();
        let is_skipped = self.is_skipped();
        // A message that is already given up cannot be given up again: recording its failure is retried for ever.
        let can_give_up = pending.command.is_ok();

        self.retried.get_or_insert_with(|| intake.target.monitor.begin_retries());
        if arrival.limit.is_some() {
            self.stall_watch.get_or_insert_with(|| arrival.work.watch(None));
        }

        let retry = intake.target.inbox.policy.retry;
        let attempts_max = retry.map_or(limits.delivery_attempts, |retry| retry.attempts);
        let error = match error {
            // Under the inbox's own policy every failure counts, unless the node is unavailable or overloaded.
            AttemptError::Outage(error)
                if retry.is_some() && can_give_up && !error.hints.is_of_node() =>
            {
                AttemptError::Failed(error)
            }
            error => error,
        };

        let last_error = match error {
            AttemptError::Outage(error) | AttemptError::Failed(error)
                if is_skipped && can_give_up =>
            {
                self.failed_attempts += 1;
                error
            }
            AttemptError::Outage(error) => {
                let is_overdue = self.note_outage(&error, now, limits.retry_period);
                if !(is_overdue && can_give_up) {
                    let backoff = intake.report_outage(arrival.work, &error);
                    return Some(RetryWait { backoff, not_before: now + error.hints.wait() });
                }
                error
            }
            AttemptError::Failed(error) if self.failed_attempts + 1 < attempts_max => {
                self.failed_attempts += 1;
                let name = &arrival.name;
                tracing::warn!(
                    bridge = intake.target.inbox.name,
                    attempts = self.failed_attempts,
                    error = error.text,
                    correlation_id = pending.context.correlation.as_deref(),
                    "the command of {name} failed"
                );
                return Some(self.wait_after(&error, intake));
            }
            AttemptError::Failed(error) | AttemptError::Permanent(error) => {
                self.failed_attempts += 1;
                error
            }
        };
        pending.command = Err(last_error.text);
        None
    }

    /// The wait after an attempt that has failed with `error`, and has counted.
    fn wait_after(&self, error: &WorkError, intake: &Intake<'_>) -> RetryWait {
        let now = intake.host().now();
        let random = intake.host().random();
        let not_before = now + error.hints.wait();
        let Some(retry) = intake.target.inbox.policy.retry else {
            return RetryWait {
                backoff: BACKOFF.delay(self.failed_attempts - 1, random),
                not_before,
            };
        };
        // The delay of a policy may be long, so it belongs to the part of the wait that an operator can end.
        let delay = retry.delay_after(self.failed_attempts, random);
        RetryWait { backoff: Duration::ZERO, not_before: not_before.max(now + delay) }
    }

    /// Notes a retryable fault. Returns true if such faults have lasted for `retry_period`.
    ///
    /// An unavailable journal or view is awaited without a limit, and restarts the period. Any other retryable fault
    /// may concern this message alone, and must not stop the inbox for ever.
    fn note_outage(&mut self, error: &WorkError, now: Duration, retry_period: Duration) -> bool {
        if error.hints.is_node_outage() {
            self.outage_since = None;
            return false;
        }
        let since = *self.outage_since.get_or_insert(now);
        now.saturating_sub(since) >= retry_period
    }
}

impl From<JoinedError> for AttemptError {
    fn from(error: JoinedError) -> Self {
        let JoinedError::Fault(fault) = error else { return Self::Failed(error.into()) };
        match (fault.code(), fault.kind()) {
            // A missed deadline counts as a failed attempt, and not as an outage.
            (FaultCode::DeadlineBeforeStart, _) => Self::Failed(fault.into()),
            (code, _) if code == FaultCode::Expired || fault.is_retryable() => {
                Self::Outage(fault.into())
            }
            (_, FaultKind::Invalid | FaultKind::Denied | FaultKind::TooLarge) => {
                Self::Permanent(fault.into())
            }
            _ if fault.is_permanent() => Self::Permanent(fault.into()),
            _ => Self::Failed(fault.into()),
        }
    }
}

impl From<Interrupted> for AttemptError {
    fn from(why: Interrupted) -> Self {
        match why {
            // Earlier attempts at this message have crashed the process, so leave any further retry to an operator.
            Interrupted::Crashed(_) => Self::Permanent(why.into()),
            _ => Self::Failed(why.into()),
        }
    }
}
