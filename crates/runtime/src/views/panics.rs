//! Catches the panics of the program's folds, and of its code for checkpoints.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::panic_message;

/// Runs `code`. Fails with the text of its error, or says that `what` panicked. The caller must then no longer use what
/// it may have changed.
pub(super) fn caught<T, E: Display>(
    what: &str,
    code: impl FnOnce() -> Result<T, E>,
) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(code)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("{what} panicked: {}", panic_message(&*panic))),
    }
}

/// Runs `code`; none if it panics.
pub(super) fn unless_panicked<T>(code: impl FnOnce() -> Option<T>) -> Option<T> {
    catch_unwind(AssertUnwindSafe(code)).ok()?
}
