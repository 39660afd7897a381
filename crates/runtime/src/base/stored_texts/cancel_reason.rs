//! Writes and parses the message with which a cancelled saga answers: `saga NAME was cancelled: REASON`.
//!
//! A reason may be *private*: operators can read it, but the saga's caller cannot. This is marked by a suffix on the
//! reason's text, which the answer copies.

use crate::base::error_texts::shortened;

/// The reason if the saga's deadline has passed.
pub(crate) const BY_DEADLINE: &str = "its deadline has passed";

/// The reason if the parent saga has given up this child.
pub(crate) const BY_PARENT: &str = "its parent does not wait for it any more";

/// The reason if another application has withdrawn the call that started the saga.
pub(crate) const BY_CALLER: &str = "the application that has called it has withdrawn its step";

/// Follows [`BY_DEADLINE`] or [`BY_PARENT`] if the saga was retrying a step, or was paused.
const WHILE_FAILING: &str = ", and it was failing";

/// Follows the name of the saga.
const CANCELLED: &str = " was cancelled";

/// Ends a private reason.
const PRIVATE: &str = " [not shown to its caller]";

/// Shortens `reason`, and marks it as private. The returned text is recorded with the request to cancel the saga.
pub(crate) fn private(reason: &str) -> String {
    shortened(reason) + PRIVATE
}

/// The message of the fault with which `saga` answers after it was cancelled for `reason`.
pub(crate) fn message(saga: &impl std::fmt::Display, reason: &str, is_failing: bool) -> String {
    let mentions_failing = is_failing && matches!(reason, BY_DEADLINE | BY_PARENT);
    format!("saga {saga}{CANCELLED}: {reason}{}", if mentions_failing { WHILE_FAILING } else { "" })
}

/// The part of a [`message`] that the caller or the parent of the saga gets. A private reason is cut off.
pub(crate) fn public_part(message: &str) -> &str {
    if !message.ends_with(PRIVATE) {
        return message;
    }
    let end = message.find(CANCELLED).map_or(0, |at| at + CANCELLED.len());
    &message[..end]
}

/// True if a [`message`] says that the deadline has passed, and the saga was not failing (retrying a step, or paused)
/// at that time.
pub(crate) fn is_only_late(message: &str) -> bool {
    message.ends_with(BY_DEADLINE)
}

/// True if a [`message`] says that the saga was failing when it was cancelled.
pub(crate) fn was_failing(message: &str) -> bool {
    message.ends_with(WHILE_FAILING)
}
