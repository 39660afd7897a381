//! The parts of stored and sent texts that are a format, with the functions that write and parse them.
//!
//! Records and the nodes of earlier builds have these texts, so never change a constant here. All other parts of a text
//! may be reworded. Retries are not decided here, but by [`retry_hints`](super::retry_hints).
//!
//! | text | format | needed to |
//! |---|---|---|
//! | a fault | `CODE: MESSAGE (retry after N ms)` | keep the code and the wait readable for earlier builds |
//! | the reason of a blocked saga | ``… `NAME` …: QUOTE`` | encrypt only the quote, and group sagas by the name |
//! | a callee's message about an open saga | `… STATE` | report a saga that waits for the callee's operator |
//! | the error of an inbox's message | ``message `PARTITION@OFFSET`: …`` | retry a dead letter of an earlier build |
//! | the answer of a cancelled saga | see [`cancel_reason`] | hide a private reason from the caller |

pub(crate) mod cancel_reason;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use catga_core::FaultCode;
pub(crate) use catga_core::saga::QUOTE;

/// The error of an inbox's message with the id of another one. In every build it begins with [`FOREIGN_ID`].
pub(crate) const OTHER_CONTENT: &str =
    "an earlier message had its id and another body, type or key, or other headers";
/// In the reason of a blocked saga, precedes the name of a compensation.
pub(crate) const COMPENSATION: &str = "compensation ";

const FOREIGN_ID: &str = "an earlier message had its id";
/// The `Display` of a fault writes this before its wait.
const WAIT: &str = " (retry after ";

/// The last wait in the text of an error, with the text around it.
pub(super) struct WaitInText<'t> {
    before: &'t str,
    pub(super) ms: u64,
    after: &'t str,
}

impl WaitInText<'_> {
    fn text_around(&self) -> String {
        [self.before, self.after].concat()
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
        Some(wait) => format!("{}{WAIT}{} ms)", change(&wait.text_around()), wait.ms),
        None => change(error),
    }
}

pub(crate) fn without_wait(error: &str) -> String {
    split_wait(error).map_or_else(|| error.to_owned(), |wait| wait.text_around())
}

/// The code with which `error` begins, and the rest of the text.
pub(super) fn split_code(error: &str) -> Option<(FaultCode, &str)> {
    let (code, text) = error.split_once(": ")?;
    Some((FaultCode::parse(code)?, text))
}

pub(super) fn split_wait(error: &str) -> Option<WaitInText<'_>> {
    let (before, rest) = error.rsplit_once(WAIT)?;
    let (ms, after) = rest.split_once(" ms)")?;
    Some(WaitInText { before, ms: ms.parse().ok()?, after })
}

/// Splits the reason of a blocked saga into Catga's own words and what they quote.
pub(crate) fn split_quote(reason: &str) -> Option<(&str, &str)> {
    reason.split_once(QUOTE)
}

/// Finds the first name among Catga's own words in the reason of a blocked saga. Returns the text before the name, the
/// name and the text after it, and whether it is the name of a compensation.
pub(crate) fn split_name(reason: &str) -> Option<([&str; 3], bool)> {
    let (before, rest) = reason.split_once('`').filter(|(before, _)| !before.contains(QUOTE))?;
    let (name, after) = rest.split_once('`')?;
    Some(([before, name, after], before.ends_with(COMPENSATION)))
}

/// Ends a callee's `message` about an open saga with the `state` of that saga.
pub(crate) fn with_saga_state(message: &str, state: &str) -> String {
    format!("{message} {state}")
}

/// True if a message of [`with_saga_state`] says that the saga waits for an operator.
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
