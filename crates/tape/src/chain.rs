//! Decides which records count. The result depends on the records alone, so all readers agree.

use bytes::Bytes;
use catga_engine::MAX_ENTRY_BYTES;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::NodeName;

use crate::Address;
use crate::format::record::{Header, Point, Record, RecordKind};

#[cfg(test)]
mod tests;

/// The state of a reader after the records up to a place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) at: Point,
    /// The hash of the last record that counted.
    pub(crate) last_counted: u64,
    pub(crate) term: u64,
    /// The writer of the last claim that counted.
    pub(crate) leader: Option<Address>,
}

/// Why a node claimed the leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimReason {
    /// There was no leader, or its process had ended.
    Vacant = 1,
    /// The leader did not answer.
    Silence = 2,
    /// The leader asked for it.
    Transfer = 3,
}

impl ClaimReason {
    /// The body of the claim of the node `name`.
    pub(crate) fn body(self, name: &NodeName) -> Vec<u8> {
        [&[self as u8], name.as_str().as_bytes()].concat()
    }
}

/// The meaning of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordOutcome {
    /// The record does not count.
    Void,
    /// It counts and delivers nothing: the genesis record, a barrier, or an early part of an entry.
    Counted,
    Claim(ClaimReason),
    Entry(Bytes),
    End,
}

/// Reads the records of a tape in order.
#[derive(Debug)]
pub(crate) struct Chain {
    cursor: Cursor,
    /// The parts of an incomplete entry that were read so far.
    joined: Vec<u8>,
    /// The number of the part that continues `joined`, and the number of all parts.
    next_part: Option<(u32, u32)>,
    has_ended: bool,
}

impl Chain {
    pub(crate) fn resume(cursor: Cursor) -> Self {
        Self { cursor, joined: Vec::new(), next_part: None, has_ended: false }
    }

    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// The last place that was read.
    pub(crate) fn place(&self) -> u64 {
        self.cursor.at.place
    }

    /// True between the parts of an entry, where the cursor is not the whole state.
    pub(crate) fn is_inside_entry(&self) -> bool {
        self.next_part.is_some()
    }

    /// Reads the record at the next place.
    pub(crate) fn read(&mut self, record: &Record) -> RecordOutcome {
        self.cursor.at = self.cursor.at.next(record.hash);
        // The parts of an entry have consecutive places, so any other record ends it.
        let next_part = self.next_part.take();
        let Some(header) = record.header.filter(|header| self.counts(header)) else {
            if Failpoint::ChainOverVoidRecords.is_active() {
                self.cursor.last_counted = record.hash;
            }
            return RecordOutcome::Void;
        };
        self.cursor.last_counted = record.hash;
        match header.kind {
            RecordKind::Genesis | RecordKind::Barrier => RecordOutcome::Counted,
            RecordKind::Claim => self.claim(&header, &record.body()),
            RecordKind::Entry => self.part(&header, record.body(), next_part),
            RecordKind::End => {
                self.has_ended = true;
                RecordOutcome::End
            }
        }
    }

    fn counts(&self, header: &Header) -> bool {
        let Cursor { at, last_counted, term, leader } = &self.cursor;
        let follows = header.after == *last_counted;
        let fits = match header.kind {
            RecordKind::Genesis => at.place == 1,
            RecordKind::Claim => follows && header.term > *term,
            RecordKind::Entry | RecordKind::Barrier => {
                follows && header.term == *term && leader.is_some()
            }
            // A restore need not read the tape, and need not outrun a busy leader.
            RecordKind::End => true,
        };
        fits && header.place == at.place && !self.has_ended
    }

    fn claim(&mut self, header: &Header, body: &[u8]) -> RecordOutcome {
        let (reason, name) = body.split_first().unwrap_or((&0, &[]));
        let name = NodeName::new(String::from_utf8_lossy(name));
        self.cursor.term = header.term;
        self.cursor.leader = Some(Address { name, life: header.instance });
        let reasons = [ClaimReason::Silence, ClaimReason::Transfer];
        let reason = reasons.into_iter().find(|known| *known as u8 == *reason);
        RecordOutcome::Claim(reason.unwrap_or(ClaimReason::Vacant))
    }

    fn part(
        &mut self,
        header: &Header,
        body: Bytes,
        expected: Option<(u32, u32)>,
    ) -> RecordOutcome {
        let Header { part, parts, .. } = *header;
        if part == 1 && !Failpoint::PartsJoinedAcrossRewrite.is_active() {
            self.joined = Vec::new();
        }
        if (part, parts) == (1, 1) {
            return RecordOutcome::Entry(body);
        }
        let continues = part == 1 || expected == Some((part, parts));
        if !continues || part > parts || self.joined.len() + body.len() > MAX_ENTRY_BYTES {
            return RecordOutcome::Counted;
        }
        self.joined.extend_from_slice(&body);
        if part < parts {
            self.next_part = Some((part + 1, parts));
            return RecordOutcome::Counted;
        }
        RecordOutcome::Entry(std::mem::take(&mut self.joined).into())
    }
}
