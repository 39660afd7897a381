//! The progress of a cluster-wide subscriber: the cursor, and the queue of failed events. The *owner*, the node that
//! delivers the events, keeps it in memory. The queue also has the *parked* events, which wait behind a failed event of
//! their stream.
//!
//! This file changes the queue, and converts the progress to and from its [records](super::records). A `QueueRecord`
//! holds the whole queue. The changes of a long queue are added as `ChangesRecord`s, so that it need not be written as
//! a whole each time.
//!
//! The processed events are those up to the cursor, and those in the ranges ahead of it. Suppose that the cursor is at
//! offset 4, and the offsets 6 to 8 are a range ahead. Once the effect at 5 is processed, the cursor jumps to 8.

use std::mem;
use std::sync::{Arc, Weak};

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use super::records::{RecordKeys, StoredCursor, changes_value, queue_value, unreadable};
use crate::command::commit::Writes;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{DeadLetterQueue, FailedEvent, QueueChange};

/// The overhead of one `ChangesRecord` in bytes, besides its value: two copies of its key, and an entry in an index.
const RECORD_BYTES: usize = 128;

/// Which events a subscriber has processed, and which of them have failed or are parked.
///
/// The owner changes a copy, usually called `next`, and adopts the copy once the effect that records it is committed.
/// Copies share the queue until one of them changes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubscriberProgress {
    pub(crate) cursor: Cursor,
    /// Operators' requests to retry or discard dead letters are handled up to this journal offset. It is meaningless
    /// while the queue is empty.
    pub(crate) requests_upto: Offset,
    pub(crate) coverage: Coverage,
    /// This owner has seen every event between here and the cursor. Before this point it has jumped over events, or
    /// another owner has processed them.
    unbroken_from: Cursor,
    queue: Arc<DeadLetterQueue>,
    /// The changes of the queue that are not recorded yet.
    unrecorded: Vec<QueueChange>,
    /// True if the queue must be recorded as a whole, because `unrecorded` does not describe all its changes.
    must_rewrite: bool,
    /// How many `ChangesRecord`s the journal has on top of the `QueueRecord`.
    stored_changes: u32,
    /// How many more bytes may be spent on `ChangesRecord`s before the queue is recorded as a whole again. `None` if
    /// the stored `QueueRecord` has the format for short queues, which allows no `ChangesRecord`s.
    change_budget: Option<usize>,
}

impl SubscriberProgress {
    /// The progress of a new subscriber that begins after `upto`.
    pub(crate) fn beginning(upto: Offset) -> Self {
        let coverage = Coverage { began: Some(upto), ahead: Vec::new() };
        Self { cursor: Cursor::at(upto), requests_upto: upto, coverage, ..Self::default() }
    }

    pub(crate) fn queue(&self) -> &DeadLetterQueue {
        &self.queue
    }

    /// A weak reference to the queue, which is valid until the queue changes.
    pub(super) fn shared_queue(&self) -> Weak<DeadLetterQueue> {
        Arc::downgrade(&self.queue)
    }

    /// The queue, for a change that no [`QueueChange`] describes. The queue is then recorded as a whole.
    pub(crate) fn queue_mut(&mut self) -> &mut DeadLetterQueue {
        self.must_rewrite = true;
        Arc::make_mut(&mut self.queue)
    }

    /// Applies `change` to the queue, and keeps it for the next record.
    pub(crate) fn change(&mut self, change: QueueChange) {
        Arc::make_mut(&mut self.queue).apply(change.clone());
        self.unrecorded.push(change);
    }

    /// A copy of this progress in which the event at `position` has left the queue. That is a failed event, or a parked
    /// one whose turn has come.
    pub(crate) fn without(&self, position: EventPosition) -> Self {
        let mut next = self.clone();
        next.change(QueueChange::Removed(position));
        next
    }

    /// Parks the event at `position`, which is the next one of `stream`.
    ///
    /// The first `listed_max` parked events of the queue are stored one by one. A further event extends the last range
    /// of its stream, which stores only its first and its last position.
    pub(super) fn park(&mut self, stream: StreamName, position: EventPosition, listed_max: usize) {
        let previous =
            self.queue.parked_of(&stream).and_then(|parked| parked.at_or_before(position));
        // A range stands for all events of the stream between its ends. So it may grow only over events that this owner
        // has seen. Otherwise it might include an event that is already delivered.
        let range = if let Some(previous) = previous
            && self.queue.parked() >= listed_max
            && !self.unbroken_from.is_past(previous.last)
        {
            previous.extended(position)
        } else {
            ParkedRange::single(position)
        };

        // Drop the latest unrecorded change if it has parked a shorter form of this range. The new change replaces it.
        self.unrecorded.pop_if(|latest| {
            matches!(latest, QueueChange::Parked { range: shorter, .. } if shorter.first == range.first)
        });
        self.change(QueueChange::Parked { stream, range });
    }

    /// Replaces the failed event that has the same position as `event`. Does nothing if the queue has none.
    pub(crate) fn update(&mut self, event: FailedEvent) {
        let mut entries = self.queue.entries.iter();
        if let Some(entry) = entries.find(|entry| entry.has_failed(event.position)) {
            let stream = entry.stream.clone();
            let parks = entry.parks;
            self.change(QueueChange::Failed { stream, parks, event });
        }
    }

    /// Called when a delivery has succeeded, which shows that there is no outage. A failed event is
    /// [doubtful](FailedEvent::is_doubtful) if an outage may explain its failure. This clears that flag, and leaves
    /// each such event with at least `attempts` attempts.
    pub(crate) fn end_doubts(&mut self, attempts: u32) {
        let doubtful: Vec<_> =
            self.queue.failed().filter(|event| event.is_doubtful).cloned().collect();
        for event in doubtful {
            let attempts_left = event.attempts_left.max(attempts);
            self.update(FailedEvent { attempts_left, is_doubtful: false, ..event });
        }
    }

    /// Returns the writes that record this progress. Afterwards `self` treats the changes of its queue as recorded.
    pub(crate) fn take_writes(&mut self, keys: &RecordKeys) -> Writes {
        let mut writes = Writes::default();
        self.take_queue_writes(keys, &mut writes);

        let stored = StoredCursor {
            cursor: self.cursor,
            requests_upto: self.requests_upto,
            coverage: self.coverage.clone(),
            changes: self.stored_changes,
        };
        writes.put(keys.cursor.clone(), stored.encode());
        writes
    }

    /// Adds the writes for the queue to `writes`: nothing if it is unchanged, and otherwise either one more
    /// `ChangesRecord` or the whole queue.
    fn take_queue_writes(&mut self, keys: &RecordKeys, writes: &mut Writes) {
        let changes = mem::take(&mut self.unrecorded);
        let with_changes = self.queue.is_long();
        // A queue that has become short is stored as one record again.
        let has_become_short = self.change_budget.is_some() && !with_changes;
        let must_rewrite = mem::take(&mut self.must_rewrite) || has_become_short;

        if !must_rewrite {
            if changes.is_empty() {
                return;
            }
            let value = changes_value(&changes);
            let cost = value.len() + RECORD_BYTES;
            self.change_budget = self.change_budget.and_then(|budget| budget.checked_sub(cost));
            if self.change_budget.is_some() {
                writes.put(keys.changes(self.stored_changes), value);
                self.stored_changes += 1;
                return;
            }
        }

        // Write the whole queue, and delete all `ChangesRecord`s.
        for number in 0..mem::take(&mut self.stored_changes) {
            writes.delete(keys.changes(number));
        }
        let value = queue_value(&self.queue, with_changes);
        self.change_budget = with_changes.then_some(value.len());
        if self.queue.is_empty() {
            writes.delete(keys.queue.clone());
        } else {
            writes.put(keys.queue.clone(), value);
        }
    }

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

/// The progress of a subscriber as it is read from the journal.
pub(crate) struct RecordedProgress {
    /// The offset at which the cursor was written.
    pub(crate) cursor_at: Offset,
    pub(crate) progress: SubscriberProgress,
}

/// Reads the recorded progress of `subscriber`. `None` without a cursor.
pub(crate) fn read_progress<'a>(
    journal: &'a dyn Journal,
    subscriber: &'a str,
) -> BoxFuture<'a, Result<Option<RecordedProgress>, Fault>> {
    Box::pin(async move {
        let keys = RecordKeys::of(subscriber);
        let mut previous_offset = None;

        // The records are read one by one, and the owner may rewrite the queue in between. It always writes the cursor
        // in the same effect. So if a record is newer than the cursor, or a change is missing, the read starts again.
        'read: while let Some(head) = journal.record(&keys.cursor).await? {
            if previous_offset.replace(head.offset) == Some(head.offset) {
                // The read has started again, but the cursor is unchanged. So no concurrent write explains the
                // mismatch, and the records are inconsistent.
                let why = "it does not belong to the cursor, or lacks changes";
                return Err(unreadable(&keys.queue, why));
            }
            let StoredCursor { cursor, requests_upto, coverage, changes } =
                keys.decode_cursor(&head.value)?;

            let mut queue = DeadLetterQueue::default();
            let mut change_budget = None;
            if let Some(record) = journal.record(&keys.queue).await? {
                if record.offset > head.offset {
                    continue 'read;
                }
                let (decoded, with_changes) = keys.decode_queue(&record.value)?;
                queue = decoded;
                change_budget = with_changes.then_some(record.value.len());
            }

            for number in 0..changes {
                let record = journal.record(&keys.changes(number)).await?;
                let Some(record) = record.filter(|record| record.offset <= head.offset) else {
                    continue 'read;
                };
                for change in keys.decode_changes(&record.value)? {
                    queue.apply(change);
                }
                let cost = record.value.len() + RECORD_BYTES;
                change_budget = change_budget.map(|budget| budget.saturating_sub(cost));
            }

            let progress = SubscriberProgress {
                cursor,
                requests_upto,
                coverage,
                unbroken_from: cursor,
                queue: Arc::new(queue),
                stored_changes: changes,
                change_budget,
                ..SubscriberProgress::default()
            };
            return Ok(Some(RecordedProgress { cursor_at: head.offset, progress }));
        }
        Ok(None)
    })
}

/// Reads the recorded queue of `subscriber`; `None` if the subscriber has no cursor.
pub(crate) async fn read_queue(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Option<DeadLetterQueue>, Fault> {
    let recorded = read_progress(journal, subscriber).await?;
    Ok(recorded.map(|recorded| Arc::unwrap_or_clone(recorded.progress.queue)))
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Timestamp;

    use super::*;

    /// Records `count` dead letters with a parked event each, one change at a time. Returns the bytes written.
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
                hints: Default::default(),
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
                    bytes += write.key.as_str().len() + write.value.map_or(0, |value| value.len());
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
