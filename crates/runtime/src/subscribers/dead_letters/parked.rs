//! The events that wait behind a failed event of their stream.
//!
//! The first `limits.parked` of a queue are listed one by one, which every build reads. Further ones extend a range.
//! Its events are read from the history when their turn comes.

use std::collections::VecDeque;
use std::sync::Arc;

use catga_core::{Fault, StreamName};

use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::cursors::recording::Recorder;

/// The events of one stream from `first` to `last` that the subscriber takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ParkedRange {
    pub(crate) first: EventPosition,
    pub(crate) last: EventPosition,
    /// Only for operators, since a release may change which events the subscriber takes.
    pub(crate) count: u32,
}

/// Ranges that do not overlap, in order. Each delivery pops from a clone, so that copies no range.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parked {
    ranges: Arc<VecDeque<ParkedRange>>,
    popped: usize,
    count: usize,
}

impl ParkedRange {
    pub(crate) fn single(position: EventPosition) -> Self {
        Self { first: position, last: position, count: 1 }
    }

    pub(crate) fn is_single(&self) -> bool {
        self.first == self.last
    }

    pub(crate) fn extended(self, last: EventPosition) -> Self {
        Self { last, count: self.count.saturating_add(1), ..self }
    }

    /// Reads the first events, at least one. Returns them and the rest of the range.
    pub(crate) async fn split(
        self,
        recorder: &Recorder<'_>,
        stream: &StreamName,
    ) -> Result<(Vec<EventPosition>, Option<Self>), Fault> {
        if self.is_single() {
            return Ok((vec![self.first], None));
        }
        let owner = recorder.owner;
        // An earlier build has recorded no names.
        let first = self.first.read(owner.journal()).await?;
        let mut found = vec![self.first];
        let mut after = Cursor::after(self.first).upto;
        while found.len() == 1 && after < self.last.offset {
            let page = owner.journal().stream_page(stream, after, PAGE).await?;
            let taken = page.events.iter().filter(|it| {
                recorder.takes(it) || first.as_ref().is_some_and(|first| first.name == it.name)
            });
            found.extend(
                taken.map(EventPosition::of).filter(|it| self.first < *it && *it <= self.last),
            );
            after = page.upto;
        }
        // An outdated release would pass over renamed events.
        owner.commands.releases.confirm_release().await?;
        let next = found.pop_if(|_| after < self.last.offset);
        let count = self.count.saturating_sub(found.len() as u32).max(2);
        Ok((found, next.map(|first| Self { first, count, ..self })))
    }
}

impl Parked {
    /// The number of events.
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
            (self.popped, self.count) = (self.popped + 1, self.count - range.count as usize);
        }
    }

    /// The last range that begins at `position` or before it.
    pub(crate) fn at_or_before(&self, position: EventPosition) -> Option<ParkedRange> {
        let end = self.ranges.partition_point(|it| it.first <= position);
        (end > self.popped).then(|| self.ranges[end - 1])
    }

    /// Adds `range`, in place of one with the same beginning.
    pub(crate) fn put(&mut self, range: ParkedRange) {
        let ranges = Arc::make_mut(&mut self.ranges);
        ranges.drain(..std::mem::take(&mut self.popped));
        self.count += range.count as usize;
        // After a handover, earlier events may arrive after later ones.
        match ranges.binary_search_by_key(&range.first, |it| it.first) {
            Ok(at) => self.count -= std::mem::replace(&mut ranges[at], range).count as usize,
            Err(at) => ranges.insert(at, range),
        }
    }

    /// The events for which `keeps` is true.
    pub(crate) async fn filtered(
        &self,
        recorder: &Recorder<'_>,
        stream: &StreamName,
        keeps: impl Fn(EventPosition) -> bool,
    ) -> Result<Self, Fault> {
        let mut kept = Self::default();
        for range in self.iter() {
            let mut rest = Some(range);
            let mut open = None::<ParkedRange>;
            while let Some(range) = rest {
                let found;
                (found, rest) = range.split(recorder, stream).await?;
                for at in found {
                    open = keeps(at)
                        .then(|| open.map_or(ParkedRange::single(at), |it| it.extended(at)));
                    open.into_iter().for_each(|range| kept.put(range));
                }
            }
        }
        Ok(kept)
    }
}

impl FromIterator<ParkedRange> for Parked {
    fn from_iter<I: IntoIterator<Item = ParkedRange>>(ranges: I) -> Self {
        let mut parked = Self::default();
        ranges.into_iter().for_each(|range| parked.put(range));
        parked
    }
}

impl PartialEq for Parked {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Parked {}
