//! The *parked* events of one stream, which wait behind a failed event so that the stream keeps its order.
//!
//! A subscriber's first `limits.parked` parked events are stored one by one. Further events extend a *range*, which
//! stores only its first and its last position. So any number of events can wait. The events between the two ends are
//! read from the history when their turn comes.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use catga_vocabulary::{Fault, RecordedEvent, StreamName};

use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::cursors::recording::Recorder;

/// All events of one stream from `first` to `last` that the subscriber takes. An event that is stored individually has
/// `first == last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ParkedRange {
    pub(crate) first: EventPosition,
    pub(crate) last: EventPosition,
    /// The number of events, as operators see it. Deliveries do not rely on it, since a release may change which events
    /// the subscriber takes.
    pub(crate) count: u32,
}

/// The parked events of one stream, as ranges that are in order and do not overlap.
///
/// Each time a parked event is finally delivered, this list is cloned and its first range is removed. To keep that
/// cheap, clones share `ranges`, and a removal only increments `popped`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parked {
    ranges: Arc<VecDeque<ParkedRange>>,
    /// The number of ranges at the front of `ranges` that are removed.
    popped: usize,
    /// The number of events in the remaining ranges.
    count: usize,
}

impl ParkedRange {
    pub(crate) fn single(position: EventPosition) -> Self {
        Self { first: position, last: position, count: 1 }
    }

    pub(crate) fn is_single(&self) -> bool {
        self.first == self.last
    }

    /// This range with one more event, which is at `last`.
    pub(crate) fn extended(self, last: EventPosition) -> Self {
        Self { last, count: self.count.saturating_add(1), ..self }
    }

    /// Reads the first events of the range from the history of `stream`. Returns their positions, of which there is at
    /// least one, and the rest of the range if there is any.
    pub(crate) async fn split(
        self,
        recorder: &Recorder<'_>,
        stream: &StreamName,
    ) -> Result<(Vec<EventPosition>, Option<Self>), Fault> {
        if self.is_single() {
            return Ok((vec![self.first], None));
        }
        let owner = recorder.owner;

        // An event also belongs to the range if it has the same name as the range's first event, which the subscriber
        // certainly took. This covers ranges that were stored without the subscriber's event types.
        let first_event = self.first.read(owner.journal()).await?;
        let is_taken = |event: &RecordedEvent| {
            recorder.takes(event)
                || first_event.as_ref().is_some_and(|first| first.name == event.name)
        };

        // Stop at the end of the range, or as soon as a page adds an event to `found`. If the range is then read only
        // in part, the last event found becomes the first of the rest.
        let mut found = vec![self.first];
        let mut read_upto = Cursor::before(self.first).upto;
        while found.len() == 1 && read_upto < self.last.offset {
            let page = owner.journal().stream_page(stream, read_upto, PAGE).await?;
            owner.commands.releases.catalog.check_events(&page.events).await?;
            let taken = page.events.iter().filter(|event| is_taken(event)).map(EventPosition::of);
            found.extend(taken.filter(|position| self.first < *position && *position <= self.last));
            read_upto = page.upto;
        }

        // Fail if this node's release is too old for the journal. The search above would then have missed events that a
        // newer release stores under a new name.
        owner.commands.releases.confirm_release().await?;

        let is_read_in_part = read_upto < self.last.offset;
        let first_of_rest = if is_read_in_part { found.pop() } else { None };
        // The stored count may be too low if a release has changed the subscriber's event types. The rest always
        // contains at least two events, its first and its last.
        let count = self.count.saturating_sub(found.len() as u32).max(2);
        let rest = first_of_rest.map(|first| Self { first, count, ..self });
        Ok((found, rest))
    }
}

impl Parked {
    /// The number of parked events.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = ParkedRange> {
        self.ranges.range(self.popped..).copied()
    }

    pub(crate) fn front(&self) -> Option<ParkedRange> {
        self.iter().next()
    }

    pub(crate) fn pop_front(&mut self) {
        if let Some(range) = self.front() {
            self.popped += 1;
            self.count -= range.count as usize;
        }
    }

    /// The last range that begins at or before `position`.
    pub(crate) fn at_or_before(&self, position: EventPosition) -> Option<ParkedRange> {
        let end = self.ranges.partition_point(|range| range.first <= position);
        (end > self.popped).then(|| self.ranges[end - 1])
    }

    /// Adds `range`. It replaces a range that begins at the same event.
    pub(crate) fn put(&mut self, range: ParkedRange) {
        let ranges = Arc::make_mut(&mut self.ranges);
        ranges.drain(..mem::take(&mut self.popped));
        self.count += range.count as usize;

        // Insert in sorted order instead of appending: after the handover of a renamed subscriber, earlier events may
        // be parked after later ones.
        match ranges.binary_search_by_key(&range.first, |other| other.first) {
            Ok(index) => {
                let replaced = mem::replace(&mut ranges[index], range);
                self.count -= replaced.count as usize;
            }
            Err(index) => ranges.insert(index, range),
        }
    }

    /// The parked events for which `keeps` is true. The events of ranges are read from the history of `stream`.
    pub(crate) async fn filtered(
        &self,
        recorder: &Recorder<'_>,
        stream: &StreamName,
        keeps: impl Fn(EventPosition) -> bool,
    ) -> Result<Self, Fault> {
        let mut kept = Self::default();
        for range in self.iter() {
            // Kept events that follow each other form a range again. An event that is left out ends that range.
            let mut growing = None::<ParkedRange>;
            let mut unread = Some(range);
            while let Some(range) = unread {
                let (found, rest) = range.split(recorder, stream).await?;
                unread = rest;
                for position in found {
                    if !keeps(position) {
                        growing = None;
                        continue;
                    }
                    let grown = match growing {
                        Some(range) => range.extended(position),
                        None => ParkedRange::single(position),
                    };
                    kept.put(grown);
                    growing = Some(grown);
                }
            }
        }
        Ok(kept)
    }
}

impl FromIterator<ParkedRange> for Parked {
    fn from_iter<I: IntoIterator<Item = ParkedRange>>(ranges: I) -> Self {
        let mut parked = Self::default();
        for range in ranges {
            parked.put(range);
        }
        parked
    }
}

/// Compares only the remaining ranges, and not the removed ones that are still stored.
impl PartialEq for Parked {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Parked {}
