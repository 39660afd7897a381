use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use catga_journal::segment::SegmentReader;
use openraft::EntryPayload;
use openraft::alias::EntryOf;

use super::records::decode_entry;
use crate::{LogId, TypeConfig, Vote};

/// How many bounds of purged terms a log keeps. Each election adds two.
const PURGED_BOUNDS_MAX: usize = 64;

/// The entries of a log: the newest are cached, the others are read from their segment.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    pub(super) committed: Option<LogId>,
    /// The [bounds of terms](Self::term_bounds) among the purged entries. Terms that came in a snapshot are missing.
    pub(super) purged_bounds: BTreeSet<LogId>,
    /// The index of the first entry in `slots`.
    first: u64,
    slots: VecDeque<EntrySlot>,
    /// No entry below this index is cached.
    cached_from: u64,
    cached_bytes: usize,
    cached_max: usize,
    /// The segments by number.
    segments: BTreeMap<u64, SegmentReader>,
}

#[derive(Debug)]
struct EntrySlot {
    id: LogId,
    entry: Option<EntryOf<TypeConfig>>,
    /// Its location on disk; none until it is written.
    location: Option<EntryLocation>,
    /// The running total of payload bytes, with this entry. Only differences have a meaning.
    total_bytes: u64,
}

/// The location of an entry on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub(super) segment: u64,
    pub(super) at: u64,
}

impl Entries {
    pub(super) fn new(cached_max: usize) -> Self {
        Self { cached_max, ..Self::default() }
    }

    pub(super) fn set_cached_max(&mut self, bytes: usize) {
        self.cached_max = bytes;
    }

    /// The index of the first entry, or of the next one if there is none.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// The index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// The log id of the last entry, purged or not.
    pub(super) fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.id).or(self.purged)
    }

    pub(super) fn log_id(&self, index: u64) -> Option<LogId> {
        self.slot(index).map(|slot| slot.id)
    }

    /// The ids on both sides of each change of the term, also among purged entries. They show which term each index has.
    pub(super) fn term_bounds(&self) -> Vec<LogId> {
        let mut bounds = Vec::from_iter(self.purged_bounds.iter().copied());
        bounds.extend(self.bounds_upto(u64::MAX));
        bounds
    }

    fn bounds_upto(&self, index: u64) -> Vec<LogId> {
        let mut bounds = Vec::new();
        let mut previous = self.purged;
        for id in self.slots.iter().map(|slot| slot.id).take_while(|id| id.index <= index) {
            if previous.is_none_or(|previous| previous.leader_id != id.leader_id) {
                bounds.extend(previous);
                bounds.push(id);
            }
            previous = Some(id);
        }
        bounds
    }

    /// The last entry at or below `upto` that at least `bytes` of payload follow.
    pub(super) fn last_followed_by(&self, bytes: u64, upto: u64) -> Option<LogId> {
        let limit = self.total_bytes().checked_sub(bytes)?;
        let count = self.slots.partition_point(|slot| slot.total_bytes <= limit);
        self.log_id((self.first + count as u64).checked_sub(1)?.min(upto))
    }

    fn total_bytes(&self) -> u64 {
        self.slots.back().map_or(0, |slot| slot.total_bytes)
    }

    pub(super) fn add_segment(&mut self, number: u64, reader: SegmentReader) {
        self.segments.insert(number, reader);
    }

    pub(super) fn remove_segment(&mut self, number: u64) {
        self.segments.remove(&number);
    }

    /// During replay: sets the index of the oldest remaining entry, since the purge record comes later.
    pub(super) fn start_at(&mut self, index: u64) {
        if self.slots.is_empty() && index > self.first {
            self.first = index;
            self.cached_from = index;
        }
    }

    /// During replay: moves the start back to `index`, after a truncation that reached into deleted segments.
    pub(super) fn restart_below(&mut self, index: u64) {
        if self.slots.is_empty() && index < self.first {
            self.first = index;
            self.cached_from = index;
        }
    }

    pub(super) fn append(&mut self, new: &[EntryOf<TypeConfig>]) -> io::Result<()> {
        for entry in new {
            let index = entry.log_id.index;
            let end = self.end();
            if self.slots.is_empty() && self.purged.is_none() && self.first == 0 {
                // A log that starts after a snapshot.
                self.first = index;
                self.cached_from = index;
            } else if index != end {
                return Err(io::Error::other(format!(
                    "cannot append entry {index}: the next index is {end}"
                )));
            }
            self.cached_bytes += entry_bytes(entry);
            let total_bytes = self.total_bytes() + payload_bytes(entry) as u64;
            let id = entry.log_id;
            let entry = Some(entry.clone());
            self.slots.push_back(EntrySlot { id, entry, location: None, total_bytes });
        }
        Ok(())
    }

    /// Records the location of a written entry, unless it was truncated meanwhile.
    pub(super) fn set_location(&mut self, id: LogId, location: EntryLocation) {
        if let Some(slot) = self.slot_mut(id.index)
            && slot.id == id
        {
            slot.location = Some(location);
        }
    }

    /// Records the `locations` of a durable batch, and evicts what no longer fits.
    pub(super) fn set_written(&mut self, locations: Vec<(LogId, EntryLocation)>) {
        for (id, location) in locations {
            self.set_location(id, location);
        }
        self.evict();
    }

    /// Evicts the oldest cached entries until the rest fits. Entries that are not written yet stay.
    pub(super) fn evict(&mut self) {
        while self.cached_bytes > self.cached_max {
            let index = self.cached_from;
            let Some(slot) = self.slot_mut(index).filter(|slot| slot.location.is_some()) else {
                return;
            };
            let evicted = slot.entry.take();
            self.cached_bytes -= evicted.as_ref().map_or(0, entry_bytes);
            self.cached_from += 1;
        }
    }

    pub(super) fn truncate_after(&mut self, kept: Option<u64>) {
        let end = kept.map_or(0, |kept| kept + 1).max(self.first);
        while self.end() > end {
            let dropped = self.slots.pop_back().and_then(|slot| slot.entry);
            self.cached_bytes -= dropped.as_ref().map_or(0, entry_bytes);
        }
        self.cached_from = self.cached_from.min(self.end());
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        // Otherwise `upto` ends a leader's snapshot, and the entries before it may never have been committed.
        if self.log_id(upto.index) == Some(upto) {
            let bounds = self.bounds_upto(upto.index);
            self.purged_bounds.extend(bounds);
        }
        while self.purged_bounds.len() > PURGED_BOUNDS_MAX {
            self.purged_bounds.pop_first();
        }
        while self.first <= upto.index && !self.slots.is_empty() {
            let dropped = self.slots.pop_front().and_then(|slot| slot.entry);
            self.cached_bytes -= dropped.as_ref().map_or(0, entry_bytes);
            self.first += 1;
        }
        self.first = self.first.max(upto.index + 1);
        self.cached_from = self.cached_from.max(self.first);
        self.purged = self.purged.max(Some(upto));
    }

    /// The entries from `start` to before `end`; at most `bytes` bytes, but at least one entry.
    ///
    /// Never skips an entry, since openraft would not notice.
    pub(super) fn read(
        &mut self,
        start: u64,
        end: u64,
        bytes: usize,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        if start < self.first || end > self.end() {
            let first = self.first;
            let last = self.end();
            let what =
                format!("cannot read entries {start} to {end}: the log has {first} to {last}");
            return Err(io::Error::other(what));
        }
        let mut entries = Vec::new();
        let mut sum = 0;
        for index in start..end {
            let entry = self.get(index)?;
            sum += entry_bytes(&entry);
            if sum > bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn get(&self, index: u64) -> io::Result<EntryOf<TypeConfig>> {
        let missing = || io::Error::other(format!("entry {index} is missing"));
        let slot = self.slot(index).ok_or_else(missing)?;
        if let Some(entry) = &slot.entry {
            return Ok(entry.clone());
        }
        let location = slot.location.ok_or_else(missing)?;
        let reader = self.segments.get(&location.segment).ok_or_else(missing)?;
        let frame = reader.read(location.at)?;
        match decode_entry(&frame) {
            Some(entry) if entry.log_id == slot.id => Ok(entry),
            _ => Err(io::Error::other(format!(
                "{} has another entry than {index} at byte {}",
                reader.path().display(),
                location.at
            ))),
        }
    }

    fn slot(&self, index: u64) -> Option<&EntrySlot> {
        let at = index.checked_sub(self.first)?;
        self.slots.get(usize::try_from(at).ok()?)
    }

    fn slot_mut(&mut self, index: u64) -> Option<&mut EntrySlot> {
        let at = index.checked_sub(self.first)?;
        self.slots.get_mut(usize::try_from(at).ok()?)
    }
}

fn entry_bytes(entry: &EntryOf<TypeConfig>) -> usize {
    const OVERHEAD: usize = 64;
    OVERHEAD + payload_bytes(entry)
}

fn payload_bytes(entry: &EntryOf<TypeConfig>) -> usize {
    match &entry.payload {
        EntryPayload::Normal(bytes) => bytes.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}
