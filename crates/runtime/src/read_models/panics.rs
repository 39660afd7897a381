//! Catches panics when a view runs the program's code: a fold, or the encoding or decoding of a state.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_vocabulary::panic_message;

/// Runs `code`, and turns its error or its panic into a text. `what` names the code: with "a fold", a panic becomes "a
/// fold panicked: …".
///
/// After a failure, the caller must no longer use any data that `code` may have changed.
pub(super) fn caught<T, E: Display>(
    what: &str,
    code: impl FnOnce() -> Result<T, E>,
) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(code)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("{what} panicked: {}", panic_message(&*panic))),
    }
}

/// Returns the result of `code`, or `None` if `code` panics.
pub(super) fn unless_panicked<T>(code: impl FnOnce() -> Option<T>) -> Option<T> {
    catch_unwind(AssertUnwindSafe(code)).ok()?
}
