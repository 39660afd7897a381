use catga_vocabulary::{Offset, RecordedEvent};

/// A page ends once its payloads reach this size in bytes, even below its event limit.
pub const PAGE_BYTES: usize = 1 << 20;

/// A page of events, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The events that match the filter.
    pub events: Vec<RecordedEvent>,
    /// The last offset that was scanned. The next page starts there: after it, or before it if
    /// events are read newest first.
    pub upto: Offset,
}
