//! The parts of an error's text that are a format. No other part decides anything, so all others may be reworded.
//!
//! A program may wrap a fault in any error of its own, of which background work gets only the text. Records and the
//! nodes of earlier builds have that text too. So a text goes in here, and the values for decisions come out.
//!
//! Never change a mark. The `Display` of a fault writes two of them: its code and its wait.

pub(crate) mod cancel_reason;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use catga_core::saga::QUOTE;
use catga_core::{Fault, FaultCode, FaultReason};

/// Begins the error of an attempt that has reached its time limit.
pub(crate) const TIMED_OUT: &str = "the attempt timed out after";
/// Within the faults of the two limits of a guard.
pub(crate) const AT_CONCURRENCY: &str = " calls are running and ";
pub(crate) const AT_RATE: &str = "its rate limit is reached";
/// Within the fault of a call whose handler is still running.
pub(crate) const AT_WORK: &str =
    "an earlier attempt may have reached its handler, and has no answer yet";
/// The error of an inbox's message with the id of another one. In every build it begins with [`FOREIGN_ID`].
pub(crate) const OTHER_CONTENT: &str =
    "an earlier message had its id and another body, type or key, or other headers";
/// In the reason of a blocked saga, precedes the name of a compensation.
pub(crate) const COMPENSATION: &str = "compensation ";

const FOREIGN_ID: &str = "an earlier message had its id";
/// The standard library writes it before the number of an error.
const OS_ERROR: &str = "(os error ";
const WAIT: &str = " (retry after ";

/// The longest wait, so that a wrong header of another system does not stop the work for days.
const WAIT_MAX: Duration = Duration::from_hours(1);

/// What decisions may know of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marks {
    /// None unless the error begins as a fault does.
    pub(crate) code: Option<FaultCode>,
    /// The least time before the next attempt.
    pub(crate) wait: Duration,
    pub(crate) reason: Option<Reason>,
}

/// Why an attempt has no result, also if the program has wrapped the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The handler of another application is still running.
    CalleeAtWork,
    /// A call waits for its turn at a guard, which is no failure of the other system.
    Queued,
    TimedOut,
    MissedDeadline,
}

/// A failure of the node's own parts. It uses up no attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// The journal, the leader or a view is unavailable. The item waits as long as that lasts.
    Unavailable,
    /// One item can cause this, and handlers return it too. So `limits.retry_period` limits the wait.
    Overload,
}

impl Marks {
    pub(crate) fn of(error: &str) -> Self {
        let reasons = [
            (AT_WORK, Reason::CalleeAtWork),
            (AT_RATE, Reason::Queued),
            (AT_CONCURRENCY, Reason::Queued),
            (TIMED_OUT, Reason::TimedOut),
            (FaultCode::DeadlineBeforeStart.as_str(), Reason::MissedDeadline),
        ];
        let wait_ms = split_wait(error).map_or(0, |(_, ms, _)| ms);
        Self {
            code: split_code(error).map(|(code, _)| code),
            wait: Duration::from_millis(wait_ms).min(WAIT_MAX),
            reason: reasons.iter().find(|(mark, _)| error.contains(mark)).map(|(_, it)| *it),
        }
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
    pub(crate) fn is_awaited(self) -> bool {
        self.outage() == Some(Outage::Unavailable)
    }
}

/// Encrypts `error` by `change`, and keeps its code and its wait.
pub(crate) fn keeping_code_and_wait(error: &str, change: impl Fn(&str) -> String) -> String {
    match split_code(error) {
        Some((code, text)) => format!("{}: {}", code.as_str(), keeping_wait(text, change)),
        None => keeping_wait(error, change),
    }
}

/// Shortens `error` by `change`, and keeps its wait.
pub(crate) fn keeping_wait(error: &str, change: impl FnOnce(&str) -> String) -> String {
    match split_wait(error) {
        Some((before, ms, after)) => format!("{}{WAIT}{ms} ms)", change(&[before, after].concat())),
        None => change(error),
    }
}

pub(crate) fn without_wait(error: &str) -> String {
    split_wait(error)
        .map_or_else(|| error.to_owned(), |(before, _, after)| [before, after].concat())
}

/// True for the node's own error about a time limit. An error of the program begins with its code.
pub(crate) fn is_own_timeout(error: &str) -> bool {
    error.starts_with(TIMED_OUT)
}

/// True for an error of the operating system. The journal of a program may only quote it, and give no reason.
pub(crate) fn is_io(fault: &Fault) -> bool {
    fault.reason() == Some(FaultReason::Io)
        || (fault.code() == FaultCode::Internal && fault.message().contains(OS_ERROR))
}

/// Catga's own words in the reason of a blocked saga, and what they quote.
pub(crate) fn split_quote(reason: &str) -> Option<(&str, &str)> {
    reason.split_once(QUOTE)
}

/// The first name in those words with the texts around it, and whether it is that of a compensation.
pub(crate) fn split_name(reason: &str) -> Option<([&str; 3], bool)> {
    let (before, rest) = reason.split_once('`').filter(|(before, _)| !before.contains(QUOTE))?;
    let (name, after) = rest.split_once('`')?;
    Some(([before, name, after], before.ends_with(COMPENSATION)))
}

/// Ends a callee's `message` about an open saga with the `state` of that saga.
pub(crate) fn with_saga_state(message: &str, state: &str) -> String {
    format!("{message} {state}")
}

/// True if such a message says that the saga waits for an operator.
pub(crate) fn is_saga_blocked(message: &str) -> bool {
    message.ends_with("stuck") || message.ends_with("paused")
}

/// True if the message of an inbox has failed because it has the id of another one.
pub(crate) fn has_foreign_id(error: &str) -> bool {
    error.contains(FOREIGN_ID)
}

/// Names the message of a topic. If it has no key, the ids of its sends derive from this name.
pub(crate) fn name_of_message(partition: &str, offset: u64) -> String {
    format!("message `{partition}@{offset}`")
}

/// The name of a topic's message, with which its `error` begins, and the partition in that name.
pub(crate) fn split_message_name(error: &str) -> Option<(&str, &str)> {
    let name = &error[..=error.find("`: ")?];
    Some((name, name.split_once('`')?.1.rsplit_once('@')?.0))
}

fn split_code(error: &str) -> Option<(FaultCode, &str)> {
    let (code, text) = error.split_once(": ")?;
    Some((FaultCode::parse(code)?, text))
}

fn split_wait(error: &str) -> Option<(&str, u64, &str)> {
    let (before, rest) = error.rsplit_once(WAIT)?;
    let (ms, after) = rest.split_once(" ms)")?;
    Some((before, ms.parse().ok()?, after))
}
