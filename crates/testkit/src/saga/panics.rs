//! Catches the panics of a check, and prints only those that the reader needs.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::Once;

thread_local! {
    /// Other tests run on other threads, and keep their output.
    static IS_QUIET: Cell<bool> = const { Cell::new(false) };
}

/// Runs `check`, and returns the message of its panic. If `is_quiet`, the panic is not printed.
pub(super) fn caught(is_quiet: bool, check: impl FnOnce()) -> Result<(), String> {
    if is_quiet {
        wrap_hook();
    }
    let was_quiet = IS_QUIET.replace(is_quiet);
    let checked = catch_unwind(AssertUnwindSafe(check));
    IS_QUIET.set(was_quiet);
    checked.map_err(|panic| catga_vocabulary::panic_message(&*panic))
}

fn wrap_hook() {
    static WRAPPED: Once = Once::new();
    WRAPPED.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_QUIET.get() {
                print(info);
            }
        }));
    });
}
