//! The wait that a fault asks for. Background work knows an error by its text, where a fault ends with that wait.

use std::time::Duration;

const MARK: &str = " (retry after ";

/// The longest wait, so that a wrong header of another system does not stop the work for days.
const WAIT_MAX: Duration = Duration::from_hours(1);

/// The least time before the next attempt after `error`.
pub(crate) fn of(error: &str) -> Duration {
    split(error).map_or(Duration::ZERO, |(_, ms, _)| Duration::from_millis(ms).min(WAIT_MAX))
}

/// Shortens or encrypts `error` by `change`, and keeps its wait.
pub(crate) fn keeping(error: &str, change: impl FnOnce(&str) -> String) -> String {
    match split(error) {
        Some((before, ms, after)) => format!("{}{MARK}{ms} ms)", change(&[before, after].concat())),
        None => change(error),
    }
}

/// `error` without its wait.
pub(crate) fn without(error: &str) -> String {
    split(error).map_or_else(|| error.to_owned(), |(before, _, after)| [before, after].concat())
}

fn split(error: &str) -> Option<(&str, u64, &str)> {
    let (before, rest) = error.rsplit_once(MARK)?;
    let (ms, after) = rest.split_once(" ms)")?;
    Some((before, ms.parse().ok()?, after))
}
