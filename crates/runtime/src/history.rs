//! The history.

pub(crate) mod event_lines;
pub(crate) mod events;
pub(crate) mod search;
