//! What an error says about the next attempt: the code of its fault, the time to wait, and a reason.
//!
//! Every decision about a retry uses these values. They are taken where the error still has a type, go with its text in
//! a [`WorkError`](super::work_error::WorkError), and are stored beside that text. So neither a context that the program
//! adds, nor the encryption or the shortening of the text, changes a retry.
//!
//! - [`record`] has the stored form.
//! - [`text`] has the one function that reads hints from a text, for errors that have no values.

#[cfg(test)]
mod fuzz;
pub(crate) mod record;
#[cfg(test)]
mod tests;
pub(crate) mod text;

use std::time::Duration;

use catga_core::{Fault, FaultCode, FaultReason};

/// The longest wait, so that a wrong header of another system does not stop the work for days.
const WAIT_MAX_MS: u32 = 3_600_000;

/// What decisions may know of an error. The default is an ordinary failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RetryHints {
    /// None if the error has no fault.
    pub(crate) code: Option<FaultCode>,
    pub(crate) reason: Option<Reason>,
    /// At most [`WAIT_MAX_MS`].
    wait_ms: u32,
}

/// Why an attempt has no result, where the code does not say enough. Records have these numbers, so never change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The handler of another application is still running.
    CalleeAtWork = 1,
    /// A call waits for its turn at a guard, which is no failure of the other system.
    Queued = 2,
    /// The attempt has reached its time limit.
    TimedOut = 3,
    /// A deadline passed before a command was proposed, or before another system was called.
    MissedDeadline = 4,
    /// The operating system has refused to read or write a file.
    Io = 5,
}

/// A failure of the node's own parts. It uses up no attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// The journal, the leader or a view is unavailable. The item waits as long as that lasts.
    Unavailable,
    /// One item can cause this, and handlers return it too. So `limits.retry_period` limits the wait.
    Overload,
}

impl RetryHints {
    pub(crate) fn of_fault(fault: &Fault) -> Self {
        let code = fault.code();
        let reason = match fault.reason() {
            Some(FaultReason::CalleeAtWork) => Some(Reason::CalleeAtWork),
            Some(FaultReason::Queued) => Some(Reason::Queued),
            Some(FaultReason::Io) => Some(Reason::Io),
            _ if code == FaultCode::DeadlineBeforeStart => Some(Reason::MissedDeadline),
            _ => None,
        };

        // A program may print one fault into the message of another, as in `Fault::internal(format!("billing: {fault}"))`.
        // The message then has the wait and the reason that the outer fault lacks.
        let printed = Self::from_text(fault.message());
        let printed_reason = match printed.reason {
            // Other codes say more than the words of the operating system: `unreadable` stays that, whatever it quotes.
            Some(Reason::Io) if code != FaultCode::Internal => None,
            other => other,
        };
        let hints = Self { code: Some(code), reason: reason.or(printed_reason), wait_ms: 0 };
        hints.with_wait(fault.retry_after().unwrap_or(printed.wait()))
    }

    /// The hints of an error of the runtime that is no fault.
    pub(crate) fn of_reason(reason: Reason) -> Self {
        Self { reason: Some(reason), ..Self::default() }
    }

    /// The least time before the next attempt.
    pub(crate) fn wait(self) -> Duration {
        Duration::from_millis(self.wait_ms.into())
    }

    pub(crate) fn with_wait(self, wait: Duration) -> Self {
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        Self { wait_ms: wait_ms.min(WAIT_MAX_MS), ..self }
    }

    pub(crate) fn outage(self) -> Option<Outage> {
        match self.code? {
            FaultCode::Starting
            | FaultCode::ShuttingDown
            | FaultCode::PositionNotReached
            | FaultCode::ProjectionQuarantined
            | FaultCode::HistoryDamaged
            | FaultCode::NotLeader
            | FaultCode::LogUnavailable
            | FaultCode::InDoubt
            | FaultCode::StorageFull
            | FaultCode::KeysExhausted
            | FaultCode::UpgradePending => Some(Outage::Unavailable),
            FaultCode::Overloaded => Some(Outage::Overload),
            _ => None,
        }
    }

    /// True if no item is given up for this error, however long it lasts.
    pub(crate) fn is_node_outage(self) -> bool {
        self.outage() == Some(Outage::Unavailable)
    }
}
