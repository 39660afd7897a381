//! Reads of past events and states, by [`Node::events`](crate::Node::events) and
//! [`Node::state`](crate::Node::state), and the import and export of events.

pub use catga_runtime::{
    At, EventExport, EventImport, EventPage, Events, HistoryCursor, ImportProgress, LiveEvents,
    ParseCursorError, PastState, StateError, StateHistory,
};
#[doc(hidden)]
pub use catga_runtime::{ExportRange, ExportSource, ExportedPage, ImportTarget};
pub use catga_vocabulary::{Offset, ParsePositionError, Position, RecordedEvent};
