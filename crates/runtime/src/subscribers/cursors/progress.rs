//! The state of a subscriber in the memory of its owner, and its way to and from the [records](super::records).

use std::mem;
use std::sync::{Arc, Weak};

use catga_core::sorted::sort;
use catga_core::{Fault, Offset, StreamName};
use catga_host::BoxFuture;
use catga_journal::Journal;

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use super::records::{RecordKeys, StoredCursor, changes_value, queue_value, unreadable};
use crate::command::commit::Writes;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{DeadLetterQueue, FailedEvent, QueueChange};

/// What a record of changes costs besides its value: its key, twice, and its place in an index.
const RECORD_BYTES: usize = 128;

/// The owner changes a copy and adopts it once the effect that records it is committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubscriberProgress {
    pub(crate) cursor: Cursor,
    /// Requests about dead letters are handled up to here. Meaningless without dead letters.
    pub(crate) requests_upto: Offset,
    pub(crate) coverage: Coverage,
    /// From here on, this owner has seen each event up to the cursor.
    unbroken_from: Cursor,
    queue: Arc<DeadLetterQueue>,
    /// The changes of the queue that are not recorded.
    unrecorded: Vec<QueueChange>,
    /// True if the queue has changed in another way.
    must_rewrite: bool,
    /// The number of records with changes.
    stored_changes: u32,
    /// The bytes that further such records may take; none if no changes may follow the record of the queue.
    allowance: Option<usize>,
}

impl SubscriberProgress {
    /// The state of a new subscriber that begins after `upto`.
    pub(crate) fn beginning(upto: Offset) -> Self {
        let coverage = Coverage { began: Some(upto), ahead: Vec::new() };
        Self { cursor: Cursor::at(upto), requests_upto: upto, coverage, ..Self::default() }
    }

    /// True if the cursor has not moved since the subscriber began.
    pub(crate) fn is_at_beginning(&self) -> bool {
        self.coverage.began.map(Cursor::at) == Some(self.cursor) && self.coverage.ahead.is_empty()
    }

    /// The state after the failed or released event at `position` has left the queue.
    pub(crate) fn without(&self, position: EventPosition) -> Self {
        let mut next = self.clone();
        next.change(QueueChange::Removed(position));
        next
    }

    /// The state after the next event, which is at `position`, is processed.
    pub(crate) fn after(&self, position: EventPosition) -> Self {
        Self { cursor: Cursor::after(position), ..self.clone() }
    }

    /// The state after `range` is processed.
    pub(crate) fn with(&self, range: ProcessedRange) -> Self {
        let mut next = self.clone();
        next.cover(range);
        next
    }

    /// Notes `range` as processed, and merges it with the cursor and the ranges that it touches.
    pub(super) fn cover(&mut self, mut range: ProcessedRange) {
        let ahead = &mut self.coverage.ahead;
        ahead.retain(|it| {
            let is_apart = it.end.upto < range.after || range.end.upto < it.after;
            if !is_apart {
                (range.after, range.end) = (range.after.min(it.after), range.end.max(it.end));
            }
            is_apart
        });
        match range.after <= self.cursor.upto {
            true => self.cursor = self.cursor.max(range.end),
            false => ahead.insert(ahead.partition_point(|it| *it < range), range),
        }
    }

    /// Passes all events that `other` has passed.
    pub(crate) fn follow(&mut self, other: &Self) {
        self.cover(ProcessedRange { after: Offset::ZERO, end: other.cursor });
        other.coverage.ahead.iter().for_each(|range| self.cover(*range));
    }

    pub(crate) fn swap_position(&mut self, other: &mut Self) {
        mem::swap(&mut self.cursor, &mut other.cursor);
        mem::swap(&mut self.coverage, &mut other.coverage);
    }

    /// No later event is processed.
    pub(crate) fn end(&self) -> Cursor {
        self.coverage.ahead.iter().fold(self.cursor, |end, it| end.max(it.end))
    }

    /// Notes that this owner passes over processed events until `end`, so that no parked range includes one.
    pub(crate) fn skips_until(&mut self, end: Cursor) {
        self.unbroken_from = self.unbroken_from.max(end);
    }

    /// Moves the cursor to `upto`, and on over the ranges that begin there.
    pub(crate) fn reach(&mut self, upto: Offset) {
        self.cursor = Cursor::at(upto);
        while self.coverage.ahead.first().is_some_and(|range| range.after <= self.cursor.upto) {
            self.cursor = self.cursor.max(self.coverage.ahead.remove(0).end);
            self.unbroken_from = self.cursor;
        }
    }

    /// Parks the next event of `stream`. Beyond `listed_max` events it extends a range, unless that might then include
    /// a delivered event.
    pub(crate) fn park(&mut self, stream: StreamName, position: EventPosition, listed_max: usize) {
        let range = self
            .queue
            .parked_of(&stream)
            .and_then(|parked| parked.at_or_before(position))
            .filter(|it| self.queue.parked() >= listed_max && !self.unbroken_from.is_past(it.last))
            .map_or(ParkedRange::single(position), |it| it.extended(position));
        self.unrecorded.pop_if(
            |it| matches!(it, QueueChange::Parked { range: it, .. } if it.first == range.first),
        );
        self.change(QueueChange::Parked { stream, range });
    }

    /// True if the cursor is known to have passed this event since the subscriber began.
    pub(crate) fn has_processed(&self, position: EventPosition) -> bool {
        self.coverage.began.is_some() && self.ranges().iter().any(|it| it.contains(position))
    }

    /// True if the cursor has yet to come to this event.
    pub(crate) fn is_due(&self, position: EventPosition) -> bool {
        !self.cursor.is_past(position)
            && !self.coverage.ahead.iter().any(|it| it.contains(position))
    }

    /// Takes over from a predecessor: what either has processed counts as processed, and the cursor moves to the first
    /// event that neither has.
    pub(crate) fn inherit(&mut self, former: &Self) {
        let mut ranges = self.ranges();
        let is_known = self.coverage.began.is_some();
        ranges.extend(former.ranges());
        sort(&mut ranges);
        let first = ranges[0].after;
        let began = (is_known && former.coverage.began.is_some()).then_some(first);
        self.coverage = Coverage { began, ahead: ranges };
        self.reach(first);
    }

    /// The events that the cursor has passed.
    pub(crate) fn ranges(&self) -> Vec<ProcessedRange> {
        let own =
            ProcessedRange { after: self.coverage.began.unwrap_or_default(), end: self.cursor };
        [&self.coverage.ahead[..], &[own]].concat()
    }

    pub(crate) fn queue(&self) -> &DeadLetterQueue {
        &self.queue
    }

    /// The queue until its next change.
    pub(super) fn shared_queue(&self) -> Weak<DeadLetterQueue> {
        Arc::downgrade(&self.queue)
    }

    /// The queue, for a change after which it is recorded as a whole.
    pub(crate) fn queue_mut(&mut self) -> &mut DeadLetterQueue {
        self.must_rewrite = true;
        Arc::make_mut(&mut self.queue)
    }

    pub(crate) fn change(&mut self, change: QueueChange) {
        let had_ranges = self.queue.has_ranges();
        Arc::make_mut(&mut self.queue).apply(change.clone());
        // Ranges decide the version of the record.
        self.must_rewrite |= had_ranges != self.queue.has_ranges();
        self.unrecorded.push(change);
    }

    /// Replaces the failed event at the position of `event`.
    pub(crate) fn update(&mut self, event: FailedEvent) {
        if let Some(entry) = self.queue.entries.iter().find(|it| it.has_failed(event.position)) {
            let stream = entry.stream.clone();
            let parks = entry.parks;
            self.change(QueueChange::Failed { stream, parks, event });
        }
    }

    /// Notes a success, after which no event is doubtful. The doubtful ones then have at least `attempts` left.
    pub(crate) fn end_doubts(&mut self, attempts: u32) {
        for event in self.queue.failed().filter(|it| it.is_doubtful).cloned().collect::<Vec<_>>() {
            let attempts_left = event.attempts_left.max(attempts);
            self.update(FailedEvent { attempts_left, is_doubtful: false, ..event });
        }
    }

    /// Returns the writes that record this state, which then counts as recorded.
    pub(crate) fn take_writes(&mut self, keys: &RecordKeys) -> Writes {
        let mut writes = Writes::default();
        let changes = mem::take(&mut self.unrecorded);
        let with_changes = self.queue.is_long() || self.queue.has_ranges();
        let mut rewrites =
            mem::take(&mut self.must_rewrite) || (self.allowance.is_some() && !with_changes);
        if !rewrites && !changes.is_empty() {
            let value = changes_value(&changes);
            self.allowance =
                self.allowance.and_then(|it| it.checked_sub(value.len() + RECORD_BYTES));
            rewrites = self.allowance.is_none();
            if !rewrites {
                writes.put(keys.changes(self.stored_changes), value);
                self.stored_changes += 1;
            }
        }
        if rewrites {
            (0..mem::take(&mut self.stored_changes)).for_each(|it| writes.delete(keys.changes(it)));
            let value = queue_value(&self.queue, with_changes);
            self.allowance = with_changes.then_some(value.len());
            match self.queue.is_empty() {
                true => writes.delete(keys.queue.clone()),
                false => writes.put(keys.queue.clone(), value),
            }
        }
        let cursor = self.cursor;
        let requests_upto = self.requests_upto;
        let coverage = self.coverage.clone();
        let stored = StoredCursor { cursor, requests_upto, coverage, changes: self.stored_changes };
        writes.put(keys.cursor.clone(), stored.encode());
        writes
    }
}

/// The recorded progress of `subscriber`, and the offset at which its cursor was written.
pub(crate) fn read_progress<'a>(
    journal: &'a dyn Journal,
    subscriber: &'a str,
) -> BoxFuture<'a, Result<Option<(Offset, SubscriberProgress)>, Fault>> {
    Box::pin(async move {
        let keys = RecordKeys::of(subscriber);
        let mut former = None;
        // The owner may rewrite the queue between two reads. It then writes the cursor too.
        'read: while let Some(head) = journal.record(&keys.cursor).await? {
            if former.replace(head.offset) == Some(head.offset) {
                let why = "it does not belong to the cursor, or lacks changes";
                return Err(unreadable(&keys.queue, why));
            }
            let StoredCursor { cursor, requests_upto, coverage, changes } =
                keys.decode_cursor(&head.value)?;
            let mut queue = DeadLetterQueue::default();
            let mut allowance = None;
            if let Some(record) = journal.record(&keys.queue).await? {
                if record.offset > head.offset {
                    continue;
                }
                let with_changes;
                (queue, with_changes) = keys.decode_queue(&record.value)?;
                allowance = with_changes.then_some(record.value.len());
            }
            for number in 0..changes {
                let record = journal.record(&keys.changes(number)).await?;
                let Some(record) = record.filter(|it| it.offset <= head.offset) else {
                    continue 'read;
                };
                keys.decode_changes(&record.value)?
                    .into_iter()
                    .for_each(|change| queue.apply(change));
                allowance =
                    allowance.map(|it| it.saturating_sub(record.value.len() + RECORD_BYTES));
            }
            let progress = SubscriberProgress {
                cursor,
                requests_upto,
                coverage,
                unbroken_from: cursor,
                queue: Arc::new(queue),
                stored_changes: changes,
                allowance,
                ..SubscriberProgress::default()
            };
            return Ok(Some((head.offset, progress)));
        }
        Ok(None)
    })
}

/// The recorded queue of `subscriber`; none if it has no cursor.
pub(crate) async fn read_queue(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Option<DeadLetterQueue>, Fault> {
    Ok(read_progress(journal, subscriber).await?.map(|(_, it)| Arc::unwrap_or_clone(it.queue)))
}

#[cfg(test)]
mod tests {
    use catga_core::Timestamp;

    use super::*;

    /// Records `count` dead letters with a parked event each, one change at a time. Returns the bytes of that.
    fn fill(progress: &mut SubscriberProgress, count: u64) -> usize {
        let mut bytes = 0;
        for number in 0..count {
            let stream = StreamName::new("order", &number);
            let at = |index| EventPosition { offset: Offset(number + 1), index };
            let event = FailedEvent {
                position: at(0),
                event_name: "order.placed".to_owned(),
                attempts: 10,
                last_error: "the address is wrong".to_owned(),
                at: Timestamp::default(),
                attempts_left: 0,
                is_deferred: false,
                is_doubtful: false,
            };
            let failed = QueueChange::Failed { stream: stream.clone(), parks: true, event };
            for change in
                [failed, QueueChange::Parked { stream, range: ParkedRange::single(at(1)) }]
            {
                progress.change(change);
                for write in progress.take_writes(&RecordKeys::of("ship")).records {
                    bytes += write.key.as_str().len() + write.value.map_or(0, |it| it.len());
                }
            }
        }
        bytes
    }

    #[test]
    fn ten_times_the_dead_letters_record_about_ten_times_the_bytes() {
        let [few, many] = [25, 250].map(|count| fill(&mut SubscriberProgress::default(), count));
        assert!(many < 12 * few, "{few} and {many}");
    }

    #[test]
    fn a_released_event_costs_the_same_in_a_queue_of_any_length() {
        let [few, many] = [400, 4000].map(|count| {
            let mut progress = SubscriberProgress::default();
            let at = |index| EventPosition { offset: Offset(1), index };
            fill(&mut progress, 1);
            for position in (2..count).map(at) {
                let stream = StreamName::new("order", &0_u64);
                progress.park(stream, position, usize::MAX);
            }
            progress = progress.without(at(0));
            progress.take_writes(&RecordKeys::of("ship"));
            catga_fuzz::allocated(|| progress.without(at(1))).1.total
        });
        assert_eq!(few, many);
    }
}
