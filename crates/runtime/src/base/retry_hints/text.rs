//! Reads retry hints from the text of an error. No other code decides about a retry by a text.
//!
//! Two kinds of errors have no values: one in a record of an earlier build, and one that the program has made a string.
//! Earlier builds read the phrases of this file from all errors, so the runtime still writes them. Never change one.

use std::time::Duration;

use catga_core::FaultCode;

use super::{Reason, RetryHints};
use crate::base::stored_texts::{split_code, split_wait};

/// Begins the error of an attempt that has reached its time limit.
pub(crate) const TIMED_OUT: &str = "the attempt timed out after";
/// Within the fault of a guard at its limit of concurrency.
pub(crate) const AT_CONCURRENCY: &str = " calls are running and ";
/// Within the fault of a guard at its rate limit.
pub(crate) const AT_RATE: &str = "its rate limit is reached";
/// Within the fault of a call whose handler is still running.
pub(crate) const AT_WORK: &str =
    "an earlier attempt may have reached its handler, and has no answer yet";
/// The standard library writes this before the number of an error.
const OS_ERROR: &str = "(os error ";

/// The first phrase that a text contains gives the reason.
const PHRASES: [(&str, Reason); 6] = [
    (AT_WORK, Reason::CalleeAtWork),
    (AT_RATE, Reason::Queued),
    (AT_CONCURRENCY, Reason::Queued),
    (TIMED_OUT, Reason::TimedOut),
    (FaultCode::DeadlineBeforeStart.as_str(), Reason::MissedDeadline),
    (OS_ERROR, Reason::Io),
];

impl RetryHints {
    /// The hints that `error` has as text. A wait and a reason count anywhere. A code counts only at the beginning,
    /// since a word such as `denied` may be part of any message.
    pub(crate) fn from_text(error: &str) -> Self {
        let code = split_code(error).map(|(code, _)| code);
        let phrase = PHRASES.iter().find(|(phrase, _)| error.contains(phrase));
        let reason = phrase.map(|(_, reason)| *reason);
        let wait_ms = split_wait(error).map_or(0, |wait| wait.ms);
        Self { code, reason, wait_ms: 0 }.with_wait(Duration::from_millis(wait_ms))
    }
}
