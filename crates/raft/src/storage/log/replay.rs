//! Replays the records of a log.

use std::path::Path;

use catga_host::Files;
use catga_journal::segment::{FileKind, Frame, SegmentError, SegmentReader, Tail};

use super::entries::{Entries, EntryLocation};
use super::records::{
    BLANK, HardState, MEMBERS, NORMAL, STATE, TRUNCATE, VOTE, decode_bounds, decode_entry,
    decode_state, decode_vote,
};
use super::{StorageError, segments};

/// The error text for a truncated segment file.
pub(super) const CUT_SHORT: &str = "the file was cut short, for example by an interrupted copy, and may have lost acknowledged entries";

/// A segment that was read completely.
pub(super) struct ScannedSegment {
    pub(super) reader: SegmentReader,
    pub(super) tail: Tail,
    /// The synced position according to its valid records.
    pub(super) synced: u64,
    pub(super) frames: u64,
    first: Option<u64>,
    pub(super) last: Option<u64>,
    /// True if the segment records that its successor exists.
    pub(super) has_next: bool,
    /// True if the file is truncated within its records. A crash cannot cause that: the file's
    /// length is durable before the first record is written.
    pub(super) is_cut_short: bool,
}

impl ScannedSegment {
    /// The end of its valid records.
    pub(super) fn end(&self) -> u64 {
        match self.tail {
            Tail::Sealed { end } | Tail::Clean { end } | Tail::Torn { end } => end,
            Tail::Damaged { at } => at,
            _ => self.reader.start(),
        }
    }

    /// True if a crash while the log was created may have left this file: the first segment has its
    /// head, but its space is not allocated.
    pub(super) fn may_be_unfinished(&self) -> bool {
        self.is_cut_short && self.frames == 0 && self.reader.head().note == 1
    }

    /// True if frames of an earlier segment may follow its records.
    pub(super) fn is_recycled(&self) -> bool {
        recycled_len(&self.reader).is_some()
    }

    /// True if the log continues in another segment.
    pub(super) fn is_sealed(&self) -> bool {
        matches!(self.tail, Tail::Sealed { .. })
    }

    /// The end of its valid records, if it is not sealed.
    pub(super) fn open_end(&self) -> Option<u64> {
        (!self.is_sealed()).then(|| self.end())
    }

    pub(super) fn verdict(&self) -> Result<String, String> {
        let summary = self.summary();
        match self.tail {
            Tail::Damaged { at } => Err(format!("corrupted at byte {at}")),
            _ if self.is_cut_short => Err(format!("at byte {}: {CUT_SHORT}", self.end())),
            Tail::Torn { end } => Ok(format!(
                "{summary}; an incomplete write after byte {end} was never acknowledged, unless the disk has \
                 lost synced data"
            )),
            _ => Ok(summary),
        }
    }

    fn summary(&self) -> String {
        match (self.first, self.last) {
            (Some(first), Some(last)) => {
                format!("{} records, entries {first} to {last}", self.frames)
            }
            _ => format!("{} records, no entries", self.frames),
        }
    }
}

/// The length that the file had when it was recycled; none if it never was.
fn recycled_len(reader: &SegmentReader) -> Option<u64> {
    Some(reader.head().first).filter(|len| *len > 0)
}

/// Replays records in order.
pub(super) struct Replay {
    pub(super) entries: Entries,
    pub(super) state: HardState,
}

impl Replay {
    pub(super) fn new(cached_bytes: usize) -> Self {
        Self { entries: Entries::new(cached_bytes), state: HardState::default() }
    }

    /// Drops the purged entries, and returns the range of entries that are missing after them.
    pub(super) fn lost_entries(&mut self) -> Option<(u64, u64)> {
        self.entries.vote = self.state.vote;
        self.entries.committed = self.state.committed;
        if let Some(purged) = self.state.purged {
            self.entries.purge(purged);
        }
        let from = self.state.purged.map_or(0, |purged| purged.index + 1);
        let first = self.entries.first();
        let end = self.entries.end();
        (first > from && first < end).then(|| (from, first - 1))
    }

    /// The number of the segment before `first`, if the log still needs it. `first` is the oldest
    /// segment that was read.
    pub(super) fn missing_before(&mut self, first: u64) -> Option<u64> {
        let is_needed = match self.state {
            HardState { oldest: Some(oldest), .. } => oldest < first,
            HardState { purged: None, .. } => first > 1,
            // The stored state lacks the oldest segment, so it is inferred from missing entries.
            _ => self.lost_entries().is_some(),
        };
        if is_needed { first.checked_sub(1) } else { None }
    }

    pub(super) fn segment(
        &mut self,
        files: &dyn Files,
        dir: &Path,
        number: u64,
    ) -> Result<ScannedSegment, StorageError> {
        let path = segments::segment_path(dir, number);
        let reader = SegmentReader::open(files, &path, FileKind::Log)?;
        if reader.head().note != number {
            let what = "it belongs to another segment number";
            return Err(SegmentError::Foreign { path, what }.into());
        }
        self.entries.add_segment(number, reader.clone());
        let mut frames = 0;
        let mut first = None;
        let mut last = None;
        let mut scan = reader.scan();
        while let Some(frame) = scan.next()? {
            frames += 1;
            let at = frame.at;
            let corrupt = |what: &str| StorageError::Corrupt {
                path: path.clone(),
                at,
                what: what.to_owned(),
            };
            match self.apply(&frame, number) {
                Ok(Some(index)) => {
                    first = first.or(Some(index));
                    last = last.max(Some(index));
                }
                Ok(None) => {}
                Err(what) => return Err(corrupt(&what)),
            }
            self.entries.evict();
        }
        let synced = scan.synced();
        let (is_cut_short, tail) = match recycled_len(&reader) {
            // In a torn header, old bytes may state any length.
            Some(len) => (scan.ran_out() && reader.len()? < len, scan.tail_of_recycled()?),
            None => (scan.ran_out(), scan.tail()?),
        };
        let has_next = match tail {
            Tail::Sealed { end } => reader.notes_next(end)?,
            _ => false,
        };
        Ok(ScannedSegment { reader, tail, synced, frames, first, last, has_next, is_cut_short })
    }

    /// Replays one record; returns the index if it is an entry.
    fn apply(&mut self, frame: &Frame, segment: u64) -> Result<Option<u64>, String> {
        let unreadable = || "this build cannot decode the record".to_owned();
        match frame.kind {
            BLANK | NORMAL | MEMBERS => {
                let entry = decode_entry(frame).ok_or_else(unreadable)?;
                let id = entry.log_id;
                // Entries below the purged one are not needed, and may start anywhere.
                if self.state.purged.is_some_and(|purged| id.index <= purged.index) {
                    return Ok(Some(id.index));
                }
                self.entries.start_at(id.index);
                let appended = self.entries.append(std::slice::from_ref(&entry));
                appended.map_err(|error| error.to_string())?;
                self.entries.set_location(id, EntryLocation { segment, at: frame.at });
                return Ok(Some(id.index));
            }
            TRUNCATE => {
                self.entries.truncate_after(frame.position.checked_sub(1));
                let purged = self.state.purged.map_or(0, |purged| purged.index + 1);
                self.entries.restart_below(frame.position.max(purged));
            }
            VOTE => self.state.vote = Some(decode_vote(frame).ok_or_else(unreadable)?),
            STATE => {
                let state = decode_state(frame).ok_or_else(unreadable)?;
                self.entries.purged_bounds.extend(decode_bounds(frame));
                if let Some(purged) = state.purged {
                    self.entries.purge(purged);
                }
                self.state = state;
            }
            _ => return Err(unreadable()),
        }
        Ok(None)
    }
}
