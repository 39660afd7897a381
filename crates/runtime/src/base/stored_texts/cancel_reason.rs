//! The reason of a cancel in the answer of a saga, and the part of it that the caller gets.
//!
//! A private reason is a text with a mark at its end. So a leader of an earlier build copies the mark into the answer.

use crate::base::error_texts::shortened;

pub(crate) const BY_DEADLINE: &str = "its deadline has passed";
pub(crate) const BY_PARENT: &str = "its parent does not wait for it any more";
pub(crate) const BY_CALLER: &str = "the application that has called it has withdrawn its step";

/// Follows one of the first two if the saga was retrying a step, or was paused.
const WHILE_FAILING: &str = ", and it was failing";

const CANCELLED: &str = " was cancelled";
const PRIVATE: &str = " [not shown to its caller]";

/// `reason` as a request records it if only operators may read it.
pub(crate) fn private(reason: &str) -> String {
    shortened(reason) + PRIVATE
}

/// The message of the fault with which `saga` answers a request that has `reason`.
pub(crate) fn message(saga: &impl std::fmt::Display, reason: &str, is_failing: bool) -> String {
    let is_noted = is_failing && matches!(reason, BY_DEADLINE | BY_PARENT);
    format!("saga {saga}{CANCELLED}: {reason}{}", if is_noted { WHILE_FAILING } else { "" })
}

/// The part of such a message that a caller or a parent gets.
pub(crate) fn public_part(message: &str) -> &str {
    if !message.ends_with(PRIVATE) {
        return message;
    }
    &message[..message.find(CANCELLED).map_or(0, |at| at + CANCELLED.len())]
}

/// True if such a message says that the deadline has passed while the saga was not failing.
pub(crate) fn is_only_late(message: &str) -> bool {
    message.ends_with(BY_DEADLINE)
}

pub(crate) fn was_failing(message: &str) -> bool {
    message.ends_with(WHILE_FAILING)
}
