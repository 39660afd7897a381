//! The history: all events that the journal has recorded and not forgotten, and the ways to read and move them.
//!
//! - [`events`]: a program reads selected events in pages or live, or the state that an aggregate had at some point.
//! - [`event_lines`]: exports events as JSON lines, and imports such lines, for example from another system.
//! - [`search`]: finds the first event that matters to a view or a subscriber, such as one that it has not read yet.
//!
//! Of these, only an event import writes to the journal. This file itself defines which read errors are temporary.
//! The guide for users is `docs/guide/history.md`.

pub(crate) mod event_lines;
pub(crate) mod events;
pub(crate) mod search;

use std::time::Duration;

use catga_vocabulary::{Fault, FaultCode};

/// The wait before a failed read of the history [is retried](is_retried_read).
pub(crate) const HISTORY_RETRY_WAIT: Duration = Duration::from_millis(100);

/// True if `fault`, from a read of the history, is temporary. That is the case while a damaged segment is being
/// repaired from another node, or while too many files are open.
///
/// The readers that follow the journal (live reads, views and subscribers) retry such a read. A read of a single page
/// returns the fault to its caller.
pub(crate) fn is_retried_read(fault: &Fault) -> bool {
    matches!(fault.code(), FaultCode::HistoryDamaged | FaultCode::Overloaded)
}
