//! The records that a node is writing. The driver does the I/O.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use catga_host::Backoff;
use catga_journal::failpoints::Failpoint;
use catga_journal::{AppendError, AppendRejection, LogIndex, Survives};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::chain::{ClaimReason, Cursor};
use crate::format::record::{HEADER_BYTES, Header, Record, RecordKind};
use crate::{Address, StoreError, TapeProperties, WriteError};

/// The most records in one call of `Tape::write`.
pub(crate) const WRITE_RECORDS_MAX: usize = 64;

/// A call of `Tape::write` takes no further record once it has this size.
pub(crate) const WRITE_BYTES: usize = 4 << 20;

const RETRY: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

pub(crate) type AppendReply = oneshot::Sender<Result<LogIndex, AppendError>>;

/// An entry whose caller waits.
#[derive(Debug)]
pub(crate) struct PendingAppend {
    pub(crate) entry: Bytes,
    /// The term that the caller has seen. The entry may have been prepared without the entries of a later term.
    pub(crate) term: u64,
    pub(crate) deadline: Duration,
    pub(crate) reply: AppendReply,
    /// True if an abandoned attempt would count should the store lose the record that voided it.
    pub(crate) may_count: bool,
    pub(crate) _permit: OwnedSemaphorePermit,
}

impl PendingAppend {
    /// Rejects the entry, unless an attempt may still count.
    pub(crate) fn fail(self, rejection: &AppendRejection, why: &str) {
        let error = if self.may_count {
            AppendError::InDoubt(why.to_owned())
        } else {
            AppendError::Refused(rejection.clone())
        };
        // The caller may have been dropped.
        let _ = self.reply.send(Err(error));
    }
}

/// A pending request for a read index. It is dropped if this node is not the leader.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub(crate) reply: oneshot::Sender<LogIndex>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// A record whose place has not been read yet.
#[derive(Debug)]
pub(crate) struct WriteSlot {
    pub(crate) record: Record,
    /// The entry that the record completes, while its caller waits.
    pub(crate) append: Option<PendingAppend>,
    /// The read index requests that arrived before the record was built.
    pub(crate) reads: Vec<PendingRead>,
    place: u64,
    state: SlotState,
    /// False as long as the store has rejected every write of the record.
    may_be_stored: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlotState {
    Unsent,
    /// In the write with this number.
    Sent(u64),
    Stored,
}

/// One call of `Tape::write`.
#[derive(Debug)]
pub(crate) struct WriteCall {
    pub(crate) number: u64,
    pub(crate) first: u64,
    pub(crate) records: Vec<Bytes>,
}

#[derive(Debug)]
pub(crate) struct Pipeline {
    writer: Address,
    properties: TapeProperties,
    /// The entries without a record, oldest first.
    queue: VecDeque<PendingAppend>,
    reads: Vec<PendingRead>,
    /// True if a record is due even without an entry.
    needs_barrier: bool,
    /// The pending records, at consecutive places after the cursor.
    slots: VecDeque<WriteSlot>,
    attempt: u32,
    writes: u64,
    writes_in_flight: usize,
    /// The failed writes since a record last counted.
    failures: u32,
    retry_at: Option<Duration>,
    /// Set after records were abandoned. New ones would race them for each place, so none is built
    /// until the tape was read to its end.
    is_draining: bool,
}

impl Pipeline {
    pub(crate) fn new(writer: Address, properties: TapeProperties) -> Self {
        Self {
            writer,
            properties,
            queue: VecDeque::new(),
            reads: Vec::new(),
            needs_barrier: false,
            slots: VecDeque::new(),
            attempt: 0,
            writes: 0,
            writes_in_flight: 0,
            failures: 0,
            retry_at: None,
            is_draining: false,
        }
    }

    pub(crate) fn set_record_bytes_max(&mut self, bytes: usize) {
        self.properties.record_bytes_max = bytes;
    }

    pub(crate) fn push_append(&mut self, append: PendingAppend) {
        self.queue.push_back(append);
    }

    pub(crate) fn push_read(&mut self, read: PendingRead) {
        self.reads.push(read);
    }

    pub(crate) fn take_reads(&mut self) -> Vec<PendingRead> {
        std::mem::take(&mut self.reads)
    }

    /// Makes sure that a record is in flight, or follows.
    pub(crate) fn request_barrier(&mut self) {
        self.needs_barrier |= self.slots.is_empty();
    }

    /// True if reads wait, and no record is in flight or due that could confirm them.
    pub(crate) fn has_only_reads(&self) -> bool {
        let has_records = self.has_slots() || self.has_entries() || self.needs_barrier;
        !self.reads.is_empty() && !has_records && !self.is_draining
    }

    /// True if entries wait for their records.
    pub(crate) fn has_entries(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn push_claim(&mut self, cursor: &Cursor, reason: ClaimReason) {
        let body = reason.body(&self.writer.name);
        self.build(cursor, RecordKind::Claim, (1, 1), &body);
    }

    pub(crate) fn has_slots(&self) -> bool {
        !self.slots.is_empty()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.slots.is_empty() && self.queue.is_empty() && self.reads.is_empty()
    }

    /// The next write. New records are built only if `may_build`, and only when they can be sent at
    /// once: until then their entries can be rejected definitely, and share a write.
    pub(crate) fn next_write(
        &mut self,
        cursor: &Cursor,
        may_build: bool,
        now: Duration,
    ) -> Option<WriteCall> {
        let is_full = self.writes_in_flight >= self.properties.writes_in_flight_max.max(1);
        if self.is_draining || is_full || (self.retry_at.is_some() && !self.is_quiescent(now)) {
            return None;
        }
        self.retry_at = None;
        let is_unsent = |slot: &WriteSlot| slot.state == SlotState::Unsent;
        if may_build && !self.slots.iter().any(is_unsent) {
            self.build_waiting(cursor);
        }
        let from = self.slots.iter().position(is_unsent)?;
        let number = self.writes;
        let first = self.slots[from].place;
        let mut records = Vec::new();
        let mut bytes = 0;
        for slot in self.slots.range_mut(from..).take(WRITE_RECORDS_MAX) {
            if !is_unsent(slot) || bytes >= WRITE_BYTES {
                break;
            }
            slot.state = SlotState::Sent(number);
            bytes += slot.record.bytes.len();
            records.push(slot.record.bytes.clone());
        }
        self.writes += 1;
        self.writes_in_flight += 1;
        Some(WriteCall { number, first, records })
    }

    fn build_waiting(&mut self, cursor: &Cursor) {
        let first = self.slots.len();
        let mut bytes = 0;
        while self.slots.len() - first < WRITE_RECORDS_MAX
            && bytes < WRITE_BYTES
            && let Some(append) = self.queue.pop_front()
        {
            let part_bytes = self.properties.record_bytes_max - HEADER_BYTES;
            let parts = append.entry.len().div_ceil(part_bytes).max(1) as u32;
            let mut bodies = append.entry.chunks(part_bytes);
            for part in 1..=parts {
                self.build(
                    cursor,
                    RecordKind::Entry,
                    (part, parts),
                    bodies.next().unwrap_or_default(),
                );
            }
            bytes += append.entry.len();
            let last = self.slots.len() - 1;
            self.slots[last].append = Some(append);
        }
        let needs_barrier = std::mem::take(&mut self.needs_barrier) || !self.reads.is_empty();
        if self.slots.is_empty() && needs_barrier {
            self.build(cursor, RecordKind::Barrier, (1, 1), &[]);
        }
        if let Some(slot) = self.slots.get_mut(first) {
            slot.reads = std::mem::take(&mut self.reads);
        }
    }

    fn build(&mut self, cursor: &Cursor, kind: RecordKind, (part, parts): (u32, u32), body: &[u8]) {
        let (place, after) = match self.slots.back() {
            Some(before) => (before.place + 1, before.record.hash),
            None => (cursor.at.place + 1, cursor.last_counted),
        };
        let term = cursor.term + u64::from(kind == RecordKind::Claim);
        let attempt = self.attempt;
        let seen = cursor.at;
        let instance = self.writer.life;
        let header = Header { kind, attempt, term, place, after, seen, instance, part, parts };
        self.slots.push_back(WriteSlot {
            record: Record::new(header, body),
            append: None,
            reads: Vec::new(),
            place,
            state: SlotState::Unsent,
            may_be_stored: false,
        });
    }

    /// Handles the result of the write `number`. A record that may be stored is retried unchanged until its place is
    /// read, unless it has become too large for the store.
    pub(crate) fn written(&mut self, number: u64, result: &Result<(), WriteError>, now: Duration) {
        self.writes_in_flight -= 1;
        let is_of_write = |slot: &WriteSlot| slot.state == SlotState::Sent(number);
        let Some(first) = self.slots.iter().position(is_of_write) else { return };
        let is_rejected = matches!(result, Err(WriteError::Rejected(_)));
        for slot in self.slots.iter_mut().filter(|slot| is_of_write(slot)) {
            slot.state = if result.is_ok() { SlotState::Stored } else { SlotState::Unsent };
            slot.may_be_stored |= !is_rejected;
        }
        let Err(error) = result else { return };
        self.retry_at = Some(now + RETRY.delay(self.failures, 0));
        self.failures += 1;
        let WriteError::Rejected(error) = error else { return };
        let is_too_large =
            |slot: &WriteSlot| slot.record.bytes.len() > self.properties.record_bytes_max;
        if !self.slots[first].may_be_stored {
            // The later records chain to a record that will never be stored, so they never count.
            self.abandon(first, false);
            if let StoreError::Full(why) | StoreError::Unusable(why) = error {
                self.reject_queued(&rejection(error), why);
            }
        } else if let StoreError::Unusable(why) = error
            && self.slots.range(first..).any(is_too_large)
        {
            // No retry can succeed. The records may still count, so their entries are not written again.
            for append in self.slots.range_mut(first..).filter_map(|slot| slot.append.take()) {
                PendingAppend { may_count: true, ..append }.fail(&rejection(error), why);
            }
            self.abandon(first, true);
        }
    }

    /// The next record, if the store has acknowledged it.
    pub(crate) fn next_stored(&self) -> Option<&Record> {
        let next = self.slots.front().filter(|slot| slot.state == SlotState::Stored);
        next.map(|slot| &slot.record)
    }

    /// Removes the next slot, if `record` is its record.
    pub(crate) fn take_own(&mut self, record: &Record) -> Option<WriteSlot> {
        self.slots.front().filter(|slot| slot.record.hash == record.hash)?;
        self.failures = 0;
        self.retry_at = None;
        self.slots.pop_front()
    }

    /// Abandons all records, since another one is at the place of the first. Their entries get new
    /// records later.
    pub(crate) fn displace(&mut self) {
        if self.has_slots() {
            self.abandon(0, !self.store_syncs());
            self.is_draining &= !Failpoint::WriteOnAfterMismatch.is_active();
        }
    }

    fn abandon(&mut self, from: usize, may_count: bool) {
        for mut slot in self.slots.drain(from..).rev() {
            self.reads.append(&mut slot.reads);
            if let Some(mut append) = slot.append {
                append.may_count |= may_count;
                self.queue.push_front(append);
            }
        }
        self.attempt = self.attempt.wrapping_add(1);
        self.is_draining = true;
    }

    /// Fails all callers after a claim or an end record, since none of this node's pending records can count.
    pub(crate) fn depose(&mut self, rejection: &AppendRejection, why: &str) {
        let is_proof = self.store_syncs() || Failpoint::RejectionByLostClaim.is_active();
        self.clear(!is_proof, rejection, why);
    }

    /// Fails all callers. The entries that have records are in doubt if these `may_count`.
    pub(crate) fn clear(&mut self, may_count: bool, rejection: &AppendRejection, why: &str) {
        self.abandon(0, may_count);
        self.reject_queued(rejection, why);
        self.is_draining = false;
        self.retry_at = None;
        self.failures = 0;
    }

    /// Fails the callers that have no record.
    pub(crate) fn reject_queued(&mut self, rejection: &AppendRejection, why: &str) {
        self.queue.drain(..).for_each(|append| append.fail(rejection, why));
        self.reads.clear();
        self.needs_barrier = false;
    }

    /// Disregards the acknowledgements of all writes so far: the store may have lost their records.
    pub(crate) fn distrust(&mut self) {
        for slot in &mut self.slots {
            slot.may_be_stored |= slot.state != SlotState::Unsent;
            slot.state = SlotState::Unsent;
        }
    }

    /// True while draining, once no write is in flight, so that the end of the tape is final.
    pub(crate) fn needs_end(&self, now: Duration) -> bool {
        self.is_draining && self.is_quiescent(now)
    }

    /// Allows new records, since the tape was read to its end.
    pub(crate) fn drained(&mut self) {
        self.is_draining = false;
    }

    /// Fails the appends whose deadline has passed. Their records stay: a place must not get other bytes while the
    /// first write may be stored.
    pub(crate) fn expire(&mut self, now: Duration, why: &str) {
        let rejection = AppendRejection::Unavailable(why.to_owned());
        for slot in &mut self.slots {
            if let Some(append) = slot.append.take_if(|append| append.deadline <= now) {
                PendingAppend { may_count: true, ..append }.fail(&rejection, why);
            }
        }
        while self.queue.front().is_some_and(|append| append.deadline <= now)
            && let Some(append) = self.queue.pop_front()
        {
            append.fail(&rejection, why);
        }
    }

    /// The earliest deadline of an append.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let written = self.slots.iter().filter_map(|slot| slot.append.as_ref());
        written.chain(&self.queue).next().map(|append| append.deadline)
    }

    pub(crate) fn retry_at(&self) -> Option<Duration> {
        self.retry_at
    }

    fn is_quiescent(&self, now: Duration) -> bool {
        self.writes_in_flight == 0 && self.retry_at.is_none_or(|at| at <= now)
    }

    fn store_syncs(&self) -> bool {
        self.properties.guarantees.survives >= Survives::PowerLoss
    }
}

fn rejection(error: &StoreError) -> AppendRejection {
    match error {
        StoreError::Full(why) => AppendRejection::ServerFull(why.clone()),
        other => AppendRejection::Unavailable(other.to_string()),
    }
}
