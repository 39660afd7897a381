//! Collects one page of a stream by following the links from newer to older events.

use std::collections::VecDeque;

use catga_vocabulary::{Offset, RecordedEvent, StreamName};

use super::wide_effect::next_part;
use crate::{EventScan, PAGE_BYTES};

/// The number of events between two landmarks. They are closer if the disk has over [`PAGE_BYTES`] between them:
/// otherwise each page of ten events of 100 KB would read up to 50 MB.
const LANDMARK_EVENTS: usize = 512;

/// Gathers the events of one stream in a range of offsets. Its memory is bounded by a page, however
/// many events it passes.
#[derive(Debug)]
pub(crate) struct StreamWalk<'a> {
    pub(crate) stream: &'a StreamName,
    /// The range of offsets is `(after, upto]`.
    pub(crate) after: Offset,
    pub(crate) upto: Offset,
    /// Which events to keep if there are more than a page.
    pub(crate) start: PageStart,
    pub(crate) limit: usize,
    /// By effect, newest first.
    effects: VecDeque<StreamEffect>,
    events: usize,
    bytes: usize,
    /// Effects that later walks can start from, newest first.
    pub(crate) landmarks: Vec<Offset>,
    events_since_landmark: usize,
    read_bytes_since_landmark: usize,
    /// The number of events visited, whether collected or not.
    pub(crate) passed: usize,
    /// True if the walk may stop gathering, and only find its [`restart`](Self::restart).
    pub(crate) may_skim: bool,
    /// Some if the page may begin and end within an effect.
    pub(crate) part: Option<&'a mut Part>,
}

/// What the walks for one read of a scan need besides a page.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) scan: EventScan,
    /// The last effect that was gathered only in part, and the index of the scan after that part.
    pub(crate) cut: Option<(Offset, u32)>,
    /// The oldest effects that a skimming walk has visited, one more than its limit.
    pub(crate) trail: VecDeque<Offset>,
}

/// The end of the range at which a page begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageStart {
    Newest,
    Oldest,
}

/// The events of the stream in one effect, newest first.
#[derive(Debug)]
struct StreamEffect {
    offset: Offset,
    events: Vec<RecordedEvent>,
    bytes: usize,
}

/// Where a walk continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalkFrom {
    /// The last event that this part of the history has.
    Last,
    /// The effect at this offset, which has an event of the stream.
    Effect(Offset),
}

/// Where a walk stopped in one part of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalkEnd {
    /// The page is complete.
    Complete,
    /// The walk has used the budget of one turn, and resumes at this effect.
    Paused(Offset),
    /// This part has no earlier events of the stream.
    Below,
    /// The effect at which the walk should start has no event of the stream.
    NotInStream,
}

impl<'a> StreamWalk<'a> {
    pub(crate) fn new(
        stream: &'a StreamName,
        (after, upto): (Offset, Offset),
        start: PageStart,
        limit: usize,
        part: Option<&'a mut Part>,
    ) -> Self {
        Self {
            stream,
            after,
            upto,
            start,
            limit: limit.max(1),
            effects: VecDeque::new(),
            events: 0,
            bytes: 0,
            landmarks: Vec::new(),
            events_since_landmark: 0,
            read_bytes_since_landmark: 0,
            passed: 0,
            may_skim: false,
            part,
        }
    }

    /// True if the events at `offset` belong to the page, so far.
    pub(crate) fn wants(&self, offset: Offset) -> bool {
        offset > self.after && offset <= self.upto && self.restart().is_none()
    }

    /// Those of the stream's `places` in the effect at `offset` that the page needs. `key` returns the index and the
    /// version of the event at a place.
    pub(crate) fn select<'p>(
        &mut self,
        offset: Offset,
        places: &'p [u32],
        key: impl Fn(usize) -> (u32, u64),
    ) -> &'p [u32] {
        if !self.wants(offset) {
            return &[];
        }
        let Some(part) = &mut self.part else { return places };
        let key = |number: usize| key(places[number] as usize);
        let (range, rest) = next_part((&part.scan, self.limit), offset, places.len(), key);
        part.cut = rest.map(|rest| (offset, rest)).or(part.cut);
        &places[range]
    }

    /// The effect from which a second walk collects the page. Some once this walk has visited more events than the
    /// page needs; it then collects no more events and only records landmarks.
    pub(crate) fn restart(&self) -> Option<Offset> {
        if !self.may_skim {
            return None;
        }
        if let Some(part) = &self.part
            && part.trail.len() > self.limit
        {
            return part.trail.front().copied();
        }
        let below = self.limit.div_ceil(LANDMARK_EVENTS);
        self.landmarks.iter().rev().nth(below).copied()
    }

    /// Visits the effect at `offset`, which has `count` events of the stream, and took `read_bytes` from the disk.
    /// `events` contains them, newest first, if the walk [`wants`](Self::wants) them. Returns false once the page is
    /// complete.
    pub(crate) fn pass(
        &mut self,
        offset: Offset,
        count: usize,
        read_bytes: usize,
        events: Vec<RecordedEvent>,
    ) -> bool {
        if offset <= self.after {
            return false;
        }
        // A page ends at the next landmark, so landmarks must stay far apart. The first effect of a walk is therefore
        // skipped. So are the effects of a newest-first page, whose start moves as the stream grows.
        let mut is_skipped = self.passed == 0;
        if let Some(part) = &mut self.part
            && self.start == PageStart::Oldest
        {
            // The second walk of a scan begins between two landmarks.
            is_skipped |= !self.may_skim;
            if part.trail.len() > self.limit {
                part.trail.pop_front();
            }
            part.trail.push_back(offset);
        }
        if !is_skipped && (self.start == PageStart::Oldest || offset > self.upto) {
            self.events_since_landmark += count;
            self.read_bytes_since_landmark += read_bytes;
            if self.events_since_landmark >= LANDMARK_EVENTS
                || self.read_bytes_since_landmark >= PAGE_BYTES
            {
                self.events_since_landmark = 0;
                self.read_bytes_since_landmark = 0;
                self.landmarks.push(offset);
            }
        }
        self.passed += count;
        if !events.is_empty() {
            let bytes = events.iter().map(|event| event.payload.len()).sum();
            self.events += events.len();
            self.bytes += bytes;
            self.effects.push_back(StreamEffect { offset, events, bytes });
        }
        match self.start {
            PageStart::Newest => !self.is_full(0, 0),
            PageStart::Oldest => {
                self.drop_newest();
                true
            }
        }
    }

    /// Drops the newest effects that the page does not need.
    fn drop_newest(&mut self) {
        while let Some(newest) = self.effects.front()
            && self.is_full(newest.events.len(), newest.bytes)
        {
            self.events -= newest.events.len();
            self.bytes -= newest.bytes;
            self.effects.pop_front();
        }
    }

    /// True if the page would still be full after removing `events` events and `bytes` bytes.
    fn is_full(&self, events: usize, bytes: usize) -> bool {
        self.events - events >= self.limit || self.bytes - bytes >= PAGE_BYTES
    }

    /// The gathered events, in the order of the page, and the effect at its end.
    pub(crate) fn finish(self) -> (Vec<RecordedEvent>, Option<Offset>) {
        let is_full = self.is_full(0, 0);
        let last = match self.start {
            PageStart::Newest => self.effects.back(),
            PageStart::Oldest => self.effects.front(),
        };
        let last = if is_full { last.map(|effect| effect.offset) } else { None };
        let mut events = Vec::with_capacity(self.events);
        events.extend(self.effects.into_iter().flat_map(|effect| effect.events));
        if self.start == PageStart::Oldest {
            events.reverse();
        }
        (events, last)
    }
}
