use catga_vocabulary::{Offset, RecordedEvent, StreamName};

use crate::{Filter, Page};

/// The place of a reader that may stop within an effect. [`Journal::scan`](crate::Journal::scan) moves it on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventScan {
    /// The only stream to read.
    pub stream: Option<StreamName>,
    /// Events up to this version of `stream` are not read. Only for a scan of one stream, oldest first.
    pub after_version: u64,
    /// The names of the events to read.
    pub filter: Filter,
    /// True to get also the [forgotten](crate::KeptFrom) events that no compaction has removed yet. Only for a scan of
    /// all streams, oldest first.
    pub includes_forgotten: bool,
    /// True to read the newest events first.
    pub is_back: bool,
    /// The next effect to read is the one after this offset, or backwards the one before it.
    pub at: Offset,
    /// If that effect is read in part, the events from this index on are left, or backwards those below it.
    pub index: Option<u32>,
}

impl EventScan {
    /// The offset of the next effect to read.
    pub fn next_offset(&self) -> Offset {
        Offset(self.at.0.saturating_add_signed(if self.is_back { -1 } else { 1 }))
    }

    /// True if the event with this index and version at `offset` is still to be read.
    pub(crate) fn is_ahead(&self, offset: Offset, (index, version): (u32, u64)) -> bool {
        let bound = if offset == self.next_offset() { self.index } else { None };
        version > self.after_version && bound.is_none_or(|bound| (index < bound) == self.is_back)
    }

    /// Moves past `page`, and returns its wanted events. With a `rest`, that is left of its last effect.
    pub(crate) fn pass(&mut self, page: Page, rest: Option<u32>) -> Vec<RecordedEvent> {
        let Page { mut events, upto } = page;
        events.retain(|RecordedEvent { name, meta, .. }| {
            self.filter.wants(name)
                && self.is_ahead(meta.position.offset, (meta.index, meta.version))
        });
        if rest.is_some() {
            self.at = if self.is_back { upto.next() } else { Offset(upto.0 - 1) };
            self.index = rest;
        } else if upto != self.at {
            self.at = upto;
            self.index = None;
        }
        events
    }
}
