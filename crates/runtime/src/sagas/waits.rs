//! The waits.

pub(crate) mod cursors;
pub(crate) mod dropped_children;
pub(crate) mod dropped_events;
pub(crate) mod early_events;
pub(crate) mod event_waits;
pub(crate) mod receipts;
pub(crate) mod searched;
pub(crate) mod stranded;
pub(crate) mod unread_events;
pub(crate) mod wait_index;
