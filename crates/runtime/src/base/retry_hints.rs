//! What an error says about the next attempt: the code of its fault, the time to wait, and a reason. This file also
//! says which codes mean an outage of the node.
//!
//! Every decision about a retry uses these values. They are extracted while the error is still a typed value, such as a
//! `Fault`. From then on they travel beside the error's text in a [`WorkError`](super::work_error::WorkError), and are
//! stored beside it too. So the text can be encrypted, shortened or given more context by the program without affecting
//! the retry.
//!
//! - [`record`] has the stored form.
//! - [`text`] has the one function that parses hints out of a text, for errors of which only the text is known.

#[cfg(test)]
mod fuzz;
pub(crate) mod record;
#[cfg(test)]
mod tests;
pub(crate) mod text;

use std::time::Duration;

use catga_vocabulary::{Fault, FaultCode, FaultReason};

/// Caps the wait at an hour, so that a wrong `Retry-After` header from another system does not stop the work for days.
const WAIT_MAX_MS: u32 = 3_600_000;

/// The facts about an error on which retry decisions are based. The default describes an ordinary failure: no code, no
/// reason and no wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RetryHints {
    /// `None` if the error is not a [`Fault`] and was not caused by one.
    pub(crate) code: Option<FaultCode>,
    pub(crate) reason: Option<Reason>,
    /// The minimum wait before the next attempt. At most [`WAIT_MAX_MS`].
    wait_ms: u32,
}

/// Why an attempt has no result, for cases in which the fault code does not say enough. The numbers are stored in
/// records, so never change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The handler of another application is still running.
    CalleeAtWork = 1,
    /// A call to an external system must wait its turn, because this node's rate or concurrency limit for that system
    /// is reached. The external system has not failed.
    Queued = 2,
    /// The attempt has reached its time limit.
    TimedOut = 3,
    /// A deadline passed before a command was proposed, or before another system was called.
    MissedDeadline = 4,
    /// The text quotes an error of the operating system.
    Io = 5,
}

/// A failure of the node itself, as opposed to a failure of the item (such as an event) that it is processing. It does
/// not use up one of the item's attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// The journal, the leader or a view is unavailable. The item waits as long as that lasts.
    Unavailable,
    /// Something is overloaded. The item waits for at most `limits.retry_period`, because the item itself may be the
    /// cause, and handlers can return this fault too.
    Overload,
}

impl RetryHints {
    pub(crate) fn of_fault(fault: &Fault) -> Self {
        let code = fault.code();
        let reason = match fault.reason() {
            Some(FaultReason::CalleeAtWork) => Some(Reason::CalleeAtWork),
            Some(FaultReason::Queued) => Some(Reason::Queued),
            _ if code == FaultCode::DeadlineBeforeStart => Some(Reason::MissedDeadline),
            _ => None,
        };

        // Also read the wait and the reason from the message, in case the fault itself lacks them. A program may print
        // one fault into the message of another, as in `Fault::internal(format!("billing: {fault}"))`.
        let printed = Self::from_text(fault.message());
        let printed_reason = match printed.reason {
            // Take `Io` from the message only if the code is `Internal`. Any other code is more specific: an
            // `unreadable` fault is not treated as an I/O error just because it quotes one.
            Some(Reason::Io) if code != FaultCode::Internal => None,
            other => other,
        };
        let hints = Self { code: Some(code), reason: reason.or(printed_reason), wait_ms: 0 };
        hints.with_wait(fault.retry_after().unwrap_or(printed.wait()))
    }

    /// The hints for a runtime error that is not a [`Fault`], such as the timeout of an attempt.
    pub(crate) fn of_reason(reason: Reason) -> Self {
        Self { reason: Some(reason), ..Self::default() }
    }

    /// The minimum wait before the next attempt.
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
            | FaultCode::StorageFailed
            | FaultCode::KeysExhausted
            | FaultCode::UpgradePending => Some(Outage::Unavailable),
            FaultCode::Overloaded => Some(Outage::Overload),
            _ => None,
        }
    }

    /// True if the error is not the work's own, and so uses up no attempt of a `Retry`: the node is unavailable, or has
    /// no room for the work. An `overloaded` that a handler returns, as for a provider's 429, does use one up.
    pub(crate) fn is_of_node(self) -> bool {
        match self.outage() {
            Some(Outage::Unavailable) => true,
            Some(Outage::Overload) => self.reason == Some(Reason::Queued),
            None => false,
        }
    }

    /// True if the node cannot read the files of its journal for now.
    pub(crate) fn is_storage_outage(self) -> bool {
        matches!(self.code, Some(FaultCode::HistoryDamaged | FaultCode::StorageFailed))
    }

    /// True for [`Outage::Unavailable`]: items keep waiting however long the error lasts, and are never given up.
    pub(crate) fn is_node_outage(self) -> bool {
        self.outage() == Some(Outage::Unavailable)
    }
}
