use std::collections::VecDeque;

use bytes::Bytes;
use catga_journal::{Delivered, LogIndex};

use crate::format::record::{HEADER_BYTES, Point, Record};

/// The last records that a node has read, void ones too. The node compares them with the tape, and
/// writes them again if the store has lost them.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    /// The point before the first record.
    start: Point,
    records: VecDeque<Retained>,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Clone, Debug)]
struct Retained {
    bytes: Bytes,
    /// The running hash up to this record.
    hash: u64,
    /// The entry that this record completed.
    entry: Option<(LogIndex, Bytes)>,
}

impl Retained {
    fn size(&self) -> usize {
        let entry = self.entry.as_ref().map_or(0, |(_, entry)| entry.len());
        // The entry of a single record shares its memory.
        let joined = if entry + HEADER_BYTES == self.bytes.len() { 0 } else { entry };
        size_of::<Self>() + self.bytes.len() + joined
    }
}

impl Window {
    pub(crate) fn new(start: Point, bytes_max: usize) -> Self {
        Self { start, records: VecDeque::new(), bytes: 0, bytes_max }
    }

    pub(crate) fn start(&self) -> Point {
        self.start
    }

    pub(crate) fn end(&self) -> Point {
        let place = self.start.place + self.records.len() as u64;
        self.records.back().map_or(self.start, |last| Point { place, hash: last.hash })
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Adds the next record, and drops the oldest ones beyond the limit.
    pub(crate) fn push(&mut self, record: Record, entry: Option<LogIndex>, joined: Option<Bytes>) {
        let hash = self.end().next(record.hash).hash;
        let entry = entry.map(|index| (index, joined.unwrap_or_else(|| record.body())));
        let retained = Retained { bytes: record.bytes, hash, entry };
        self.bytes += retained.size();
        self.records.push_back(retained);
        while self.bytes > self.bytes_max
            && self.records.len() > 1
            && let Some(oldest) = self.records.pop_front()
        {
            self.bytes -= oldest.size();
            self.start = Point { place: self.start.place + 1, hash: oldest.hash };
        }
    }

    pub(crate) fn record(&self, place: u64) -> Option<&Bytes> {
        self.get(place).map(|retained| &retained.bytes)
    }

    /// True if this node's running hash at the place of `point` differs.
    pub(crate) fn contradicts(&self, point: Point) -> bool {
        self.get(point.place).is_some_and(|retained| retained.hash != point.hash)
    }

    /// The entries that were delivered at `place` and after it.
    pub(crate) fn entries_from(&self, place: u64) -> Vec<Delivered> {
        let places = place.max(self.start.place + 1)..=self.end().place;
        let entries = places.filter_map(|place| self.get(place)?.entry.clone());
        entries.map(|(index, entry)| Delivered { index, entry }).collect()
    }

    fn get(&self, place: u64) -> Option<&Retained> {
        self.records.get(usize::try_from(place.checked_sub(self.start.place + 1)?).ok()?)
    }
}
