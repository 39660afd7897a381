//! Moves the cursor of a [`SubscriberProgress`], and answers which events it has passed.
//!
//! The processed events are those up to the cursor, and those in the ranges ahead of it. Suppose that the cursor is at
//! offset 4, and the offsets 6 to 8 are a range ahead. Once the effect at 5 is processed, the cursor jumps to 8.

use std::mem;

use catga_vocabulary::Offset;

use super::SubscriberProgress;
use crate::subscribers::cursors::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};

impl SubscriberProgress {
    /// True if the subscriber has passed no event since it began.
    pub(crate) fn is_at_beginning(&self) -> bool {
        self.coverage.began.map(Cursor::at) == Some(self.cursor) && self.coverage.ahead.is_empty()
    }

    /// True if the event at `position` is still to be processed: it is after the cursor, and in no range ahead.
    pub(crate) fn is_due(&self, position: EventPosition) -> bool {
        !self.cursor.is_past(position)
            && !self.coverage.ahead.iter().any(|range| range.contains(position))
    }

    /// True if the subscriber is known to have passed the event at `position`. False for an event from before the
    /// subscriber began, and for every event if that beginning is unknown.
    pub(crate) fn has_processed(&self, position: EventPosition) -> bool {
        self.coverage.began.is_some() && self.ranges().iter().any(|range| range.contains(position))
    }

    /// All events that the subscriber has passed: the ranges ahead, and the range from its beginning to the cursor.
    pub(crate) fn ranges(&self) -> Vec<ProcessedRange> {
        let began = self.coverage.began.unwrap_or_default();
        let upto_cursor = ProcessedRange { after: began, end: self.cursor };
        [&self.coverage.ahead[..], &[upto_cursor]].concat()
    }

    /// The point after the last processed event, which may lie in a range ahead of the cursor.
    pub(crate) fn end(&self) -> Cursor {
        self.coverage.ahead.iter().fold(self.cursor, |end, range| end.max(range.end))
    }

    /// A copy of this progress in which the next event, which is at `position`, is processed.
    pub(crate) fn after(&self, position: EventPosition) -> Self {
        Self { cursor: Cursor::after(position), ..self.clone() }
    }

    /// A copy of this progress in which `range` is processed.
    pub(crate) fn with(&self, range: ProcessedRange) -> Self {
        let mut next = self.clone();
        next.cover(range);
        next
    }

    /// Notes `range` as processed. A range that touches the cursor moves it, and any other is kept as a range ahead.
    pub(crate) fn cover(&mut self, mut range: ProcessedRange) {
        // `range` absorbs the ranges that it touches or overlaps.
        let ahead = &mut self.coverage.ahead;
        ahead.retain(|other| {
            let is_apart = other.end.upto < range.after || range.end.upto < other.after;
            if !is_apart {
                range.after = range.after.min(other.after);
                range.end = range.end.max(other.end);
            }
            is_apart
        });

        if range.after <= self.cursor.upto {
            self.cursor = self.cursor.max(range.end);
        } else {
            let index = ahead.partition_point(|other| *other < range);
            ahead.insert(index, range);
        }
    }

    /// Moves the cursor to `upto`, and then on over each range ahead that it has reached.
    pub(crate) fn reach(&mut self, upto: Offset) {
        self.cursor = Cursor::at(upto);
        while self.coverage.ahead.first().is_some_and(|range| range.after <= self.cursor.upto) {
            let jumped = self.coverage.ahead.remove(0);
            self.cursor = self.cursor.max(jumped.end);
            self.unbroken_from = self.cursor;
        }
    }

    /// Notes that this node will skip events up to `end` that are already processed.
    ///
    /// Events that wait behind a dead letter are *parked*, and stored as ranges. `park` must not extend such a range
    /// across the skipped part, since the range might then include a delivered event.
    pub(crate) fn note_skipped_until(&mut self, end: Cursor) {
        self.unbroken_from = self.unbroken_from.max(end);
    }

    /// Notes as processed all events that `other` has passed.
    pub(crate) fn follow(&mut self, other: &Self) {
        self.cover(ProcessedRange { after: Offset::ZERO, end: other.cursor });
        for range in &other.coverage.ahead {
            self.cover(*range);
        }
    }

    /// Exchanges the cursor, the beginning and the ranges ahead with `other`. Each keeps its queue of dead letters.
    pub(crate) fn swap_position(&mut self, other: &mut Self) {
        mem::swap(&mut self.cursor, &mut other.cursor);
        mem::swap(&mut self.coverage, &mut other.coverage);
    }

    /// Takes over the position of `predecessor`, the subscriber's former name. An event counts as processed if either
    /// subscriber has processed it.
    ///
    /// The cursor moves to the first event that neither has processed, which may be a move backwards.
    pub(crate) fn inherit(&mut self, predecessor: &Self) {
        let mut ranges = self.ranges();
        ranges.extend(predecessor.ranges());
        ranges.sort();

        let earliest = ranges[0].after;
        let are_both_known = self.coverage.began.is_some() && predecessor.coverage.began.is_some();
        self.coverage = Coverage { began: are_both_known.then_some(earliest), ahead: ranges };
        self.reach(earliest);
    }
}
