//! Reads retry hints from the text of an error. No other code bases a retry decision on an error's text.
//!
//! This is needed in two cases where only the text is known: a stored record has the error without hints, or
//! the program has turned the error into a string. That string may also be the message of another fault.
//!
//! Never change the phrases in this file. Stored errors contain them.

use std::time::Duration;

use catga_vocabulary::FaultCode;

use super::{Reason, RetryHints};
use crate::base::stored_texts::{split_code, split_wait};

/// Begins the error of an attempt that has reached its time limit.
pub(crate) const TIMED_OUT: &str = "the attempt timed out after";
/// Part of the fault's message when calls to an external system have reached their concurrency limit.
pub(crate) const AT_CONCURRENCY: &str = " calls are running and ";
/// Part of the fault's message when calls to an external system have reached their rate limit.
pub(crate) const AT_RATE: &str = "its rate limit is reached";
/// Part of the fault's message when another application's handler may still be working on the call.
pub(crate) const AT_WORK: &str =
    "an earlier attempt may have reached its handler, and has no answer yet";
/// The standard library writes this before the number of an OS error, as in `(os error 28)`.
const OS_ERROR: &str = "(os error ";

/// The reason that each phrase stands for. If a text contains several phrases, the first in this list wins.
const PHRASES: [(&str, Reason); 6] = [
    (AT_WORK, Reason::CalleeAtWork),
    (AT_RATE, Reason::Queued),
    (AT_CONCURRENCY, Reason::Queued),
    (TIMED_OUT, Reason::TimedOut),
    (FaultCode::DeadlineBeforeStart.as_str(), Reason::MissedDeadline),
    (OS_ERROR, Reason::Io),
];

impl RetryHints {
    /// Parses the hints out of the text `error`. A wait and a reason's phrase are recognized anywhere in the text. A
    /// fault code is recognized only at the beginning, since a word such as `denied` may be part of any message.
    pub(crate) fn from_text(error: &str) -> Self {
        let code = split_code(error).map(|(code, _)| code);
        let phrase = PHRASES.iter().find(|(phrase, _)| error.contains(phrase));
        let reason = phrase.map(|(_, reason)| *reason);
        let wait_ms = split_wait(error).map_or(0, |wait| wait.ms);
        Self { code, reason, wait_ms: 0 }.with_wait(Duration::from_millis(wait_ms))
    }
}
