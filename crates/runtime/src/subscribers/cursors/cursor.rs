//! The positions that say how far a subscriber has come in the journal.
//!
//! One effect can hold several events, so an offset alone is not enough. A subscriber that has processed the first two
//! events of the effect at offset 7 has the cursor `{ upto: 6, done: 2 }`.

use catga_journal::{EventScan, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent};

/// The position of one event in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EventPosition {
    /// The offset of the event's effect.
    pub(crate) offset: Offset,
    /// The index of the event within that effect, from 0.
    pub(crate) index: u32,
}

/// The point in the journal up to which a subscriber has processed all events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cursor {
    /// All events of the effects up to this offset are processed.
    pub(crate) upto: Offset,
    /// The number of processed events in the effect after `upto`.
    pub(crate) done: u32,
}

/// A range of events that a subscriber has processed: those after the offset `after`, up to the cursor `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProcessedRange {
    pub(crate) after: Offset,
    pub(crate) end: Cursor,
}

/// What a cursor alone does not say: where the subscriber began, and what it has processed beyond the cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The offset after which the subscriber began. `None` if the cursor was stored without it.
    pub(crate) began: Option<Offset>,
    /// The processed ranges beyond the cursor, in order. The cursor jumps over each range when it gets there.
    ///
    /// They arise if the option `concurrency` lets events overtake earlier ones. They also arise if a renamed
    /// subscriber moves back to the cursor of its former name, after it has processed later events.
    pub(crate) ahead: Vec<ProcessedRange>,
}

impl EventPosition {
    pub(crate) fn of(event: &RecordedEvent) -> Self {
        Self { offset: event.meta.position.offset, index: event.meta.index }
    }

    /// Reads the event at this position; `None` if the journal has forgotten it.
    pub(crate) async fn read(self, journal: &dyn Journal) -> Result<Option<RecordedEvent>, Fault> {
        let mut scan = EventScan::default();
        scan.at = Offset(self.offset.0.saturating_sub(1));
        scan.index = Some(self.index);

        // If the event is forgotten, the scan may return a later one.
        let events = journal.scan(&mut scan, 1).await?;
        Ok(events.into_iter().find(|event| Self::of(event) == self))
    }
}

impl ProcessedRange {
    /// The range of `event` and all events before it.
    pub(crate) fn through(event: &RecordedEvent) -> Self {
        Self { after: Offset::ZERO, end: Cursor::after(EventPosition::of(event)) }
    }

    pub(crate) fn contains(&self, position: EventPosition) -> bool {
        position.offset > self.after && self.end.is_past(position)
    }
}

impl Cursor {
    /// The cursor after the whole effect at `upto`.
    pub(crate) const fn at(upto: Offset) -> Self {
        Self { upto, done: 0 }
    }

    /// The cursor just before the event at `position`.
    pub(crate) fn before(position: EventPosition) -> Self {
        // Offsets begin at 1, so each effect has an offset before it.
        Self { upto: Offset(position.offset.0.saturating_sub(1)), done: position.index }
    }

    /// The cursor once the event at `position` is processed.
    pub(crate) fn after(position: EventPosition) -> Self {
        Self { done: position.index + 1, ..Self::before(position) }
    }

    /// True if the cursor has passed the event at `position`.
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
