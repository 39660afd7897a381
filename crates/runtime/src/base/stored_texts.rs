//! Writes and parses the fixed parts of error texts that are stored in records or sent to other nodes.
//!
//! Most words of an error are only for people, and may be changed. A few parts are parsed again, and so are a stored
//! format. Existing records contain them, so never change a constant here.
//! Retry decisions use [`retry_hints`](super::retry_hints), not these texts.
//!
//! | text | format | why it is parsed |
//! |---|---|---|
//! | a fault | `CODE: MESSAGE (retry after N ms)` | to keep the code and the wait readable when the message is encrypted |
//! | why a saga is blocked | ``… `NAME` …: QUOTE`` | to encrypt only the quoted text, and group sagas by name |
//! | another application's "saga still running" | `… STATE` | to report that the saga waits for an operator there |
//! | the error of an inbox's message | ``message `PARTITION@OFFSET`: …`` | to retry a dead letter that has only this text |
//! | the answer of a cancelled saga | see [`cancel_reason`] | to hide a private reason from the caller |

pub(crate) mod cancel_reason;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use catga_vocabulary::FaultCode;
pub(crate) use catga_vocabulary::saga::QUOTE;

/// The error when an inbox receives a message with the same id as an earlier, different message.
pub(crate) const OTHER_CONTENT: &str =
    "an earlier message had its id and another body, type or key, or other headers";

/// Precedes the name of a compensation in the reason why a saga is blocked.
pub(crate) const COMPENSATION: &str = "compensation ";

/// The words with which [`OTHER_CONTENT`] begins in every build.
const FOREIGN_ID: &str = "an earlier message had its id";

/// Begins the *wait*, the part of a fault's text that gives the time until a retry: ` (retry after 2000 ms)`. The
/// `Display` impl of [`Fault`](catga_vocabulary::Fault) writes it.
const WAIT: &str = " (retry after ";

/// The text of an error, split at its last wait.
pub(super) struct WaitInText<'t> {
    before: &'t str,
    pub(super) ms: u64,
    after: &'t str,
}

impl WaitInText<'_> {
    /// The text without the wait.
    fn text_around(&self) -> String {
        [self.before, self.after].concat()
    }
}

/// Applies `change`, such as an encryption, to the message in `error`. A leading fault code and the wait are left
/// unchanged.
pub(crate) fn keeping_code_and_wait(error: &str, change: impl Fn(&str) -> String) -> String {
    match split_code(error) {
        Some((code, text)) => format!("{}: {}", code.as_str(), keeping_wait(text, change)),
        None => keeping_wait(error, change),
    }
}

/// Applies `change`, such as a shortening, to `error`, but not to its wait: the wait is taken out first, and appended
/// to the result.
pub(crate) fn keeping_wait(error: &str, change: impl FnOnce(&str) -> String) -> String {
    match split_wait(error) {
        Some(wait) => format!("{}{WAIT}{} ms)", change(&wait.text_around()), wait.ms),
        None => change(error),
    }
}

/// Removes the last wait from `error`.
pub(crate) fn without_wait(error: &str) -> String {
    split_wait(error).map_or_else(|| error.to_owned(), |wait| wait.text_around())
}

/// Splits `error` into the code of a fault and the message; `None` if it does not begin with a known code.
pub(crate) fn split_code(error: &str) -> Option<(FaultCode, &str)> {
    let (code, text) = error.split_once(": ")?;
    Some((FaultCode::parse(code)?, text))
}

/// Finds the last wait in `error`.
pub(super) fn split_wait(error: &str) -> Option<WaitInText<'_>> {
    let (before, rest) = error.rsplit_once(WAIT)?;
    let (ms, after) = rest.split_once(" ms)")?;
    Some(WaitInText { before, ms: ms.parse().ok()?, after })
}

/// Splits the reason why a saga is blocked into Catga's own words and the quoted program text that follows them.
pub(crate) fn split_quote(reason: &str) -> Option<(&str, &str)> {
    reason.split_once(QUOTE)
}

/// The reason why a saga is blocked, split at a name in backticks.
pub(crate) struct NameInReason<'a> {
    pub(crate) before: &'a str,
    pub(crate) name: &'a str,
    pub(crate) after: &'a str,
    /// True if the name is that of a compensation.
    pub(crate) is_compensation: bool,
}

/// Finds the first name in backticks in the reason why a saga is blocked. A name within the quoted text of the program
/// does not count.
pub(crate) fn split_name(reason: &str) -> Option<NameInReason<'_>> {
    let (before, rest) = reason.split_once('`')?;
    if before.contains(QUOTE) {
        return None;
    }
    let (name, after) = rest.split_once('`')?;
    Some(NameInReason { before, name, after, is_compensation: before.ends_with(COMPENSATION) })
}

/// Appends a saga's `state` to `message`, as in `saga … of the callee is paused`. An application sends this to a
/// calling application while the saga has not ended.
pub(crate) fn with_saga_state(message: &str, state: &str) -> String {
    format!("{message} {state}")
}

/// True if a message of [`with_saga_state`] says that the saga waits for an operator.
pub(crate) fn is_saga_blocked(message: &str) -> bool {
    message.ends_with("stuck") || message.ends_with("paused")
}

/// True if `error` says that an inbox's message has the same id as an earlier, different message.
pub(crate) fn has_foreign_id(error: &str) -> bool {
    error.contains(FOREIGN_ID)
}

/// The name by which errors refer to a message from a broker's topic. If the message has no key, this name also
/// determines the ids of the commands that its handler sends.
pub(crate) fn name_of_message(partition: &str, offset: u64) -> String {
    format!("message `{partition}@{offset}`")
}

/// Parses an `error` that begins with a [`name_of_message`]. Returns that name, and the partition within it.
pub(crate) fn split_message_name(error: &str) -> Option<(&str, &str)> {
    let name = &error[..=error.find("`: ")?];
    let (_, position) = name.split_once('`')?;
    let (partition, _offset) = position.rsplit_once('@')?;
    Some((name, partition))
}
