use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::{EventScan, Journal};

/// The position of one event: the offset of its effect and its index within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EventPosition {
    pub(crate) offset: Offset,
    pub(crate) index: u32,
}

/// The last event that a subscriber has processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cursor {
    /// All events of the effects up to this offset are processed.
    pub(crate) upto: Offset,
    /// The number of processed events in the effect after `upto`.
    pub(crate) done: u32,
}

/// The events after the offset `after` and up to `end`, which a subscriber has processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessedRange {
    pub(crate) after: Offset,
    pub(crate) end: Cursor,
}

/// What a subscriber has processed, besides its cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The offset after which it began; none if an earlier build has written its cursor.
    pub(crate) began: Option<Offset>,
    /// What it has processed after its cursor, in order: beside earlier events, or before a handover moved the cursor
    /// back. The cursor jumps over these ranges.
    pub(crate) ahead: Vec<ProcessedRange>,
}

impl EventPosition {
    pub(crate) fn of(event: &RecordedEvent) -> Self {
        Self { offset: event.meta.position.offset, index: event.meta.index }
    }

    /// Reads the event; none if it is forgotten.
    pub(crate) async fn read(self, journal: &dyn Journal) -> Result<Option<RecordedEvent>, Fault> {
        let mut scan = EventScan::default();
        (scan.at, scan.index) = (Offset(self.offset.0.saturating_sub(1)), Some(self.index));
        Ok(journal.scan(&mut scan, 1).await?.into_iter().find(|event| Self::of(event) == self))
    }
}

impl ProcessedRange {
    /// `event` and all events before it.
    pub(crate) fn through(event: &RecordedEvent) -> Self {
        Self { after: Offset::ZERO, end: Cursor::after(EventPosition::of(event)) }
    }

    pub(crate) fn contains(&self, position: EventPosition) -> bool {
        position.offset > self.after && self.end.is_past(position)
    }
}

impl Cursor {
    pub(crate) const fn at(upto: Offset) -> Self {
        Self { upto, done: 0 }
    }

    /// The cursor once the event at `position` is processed.
    pub(crate) fn after(position: EventPosition) -> Self {
        // Offsets begin at 1.
        Self { upto: Offset(position.offset.0.saturating_sub(1)), done: position.index + 1 }
    }

    /// True if the event at `position` is processed.
    pub(crate) fn is_past(&self, position: EventPosition) -> bool {
        position.offset <= self.upto
            || (position.offset == self.upto.next() && position.index < self.done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_can_be_between_two_events_of_one_effect() {
        let at = |offset, index| EventPosition { offset: Offset(offset), index };
        let cursor = Cursor::after(at(7, 1));
        for past in [at(1, 5), at(6, 9), at(7, 0), at(7, 1)] {
            assert!(cursor.is_past(past), "{past:?}");
        }
        for ahead in [at(7, 2), at(8, 0)] {
            assert!(!cursor.is_past(ahead), "{ahead:?}");
        }
        assert!(!Cursor::default().is_past(at(1, 0)));
        assert!(Cursor::at(Offset(7)).is_past(at(7, 2)));
    }
}
