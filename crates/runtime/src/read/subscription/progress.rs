use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, Offset};
use catga_engine::RecordWrite;
use catga_journal::Journal;

use super::cursor::{Coverage, Cursor, EventPosition, ProcessedRange};
use super::dead_letter_queue::DeadLetterQueue;
use super::records::{RecordKeys, UnreadableRecord, cursor_value, queue_value};

/// The state of a subscriber in the memory of its owner.
///
/// The owner changes a copy and adopts it once the effect that records it is committed.
#[derive(Clone, Debug)]
pub(super) struct SubscriberProgress {
    pub(super) cursor: Cursor,
    /// Requests about dead letters are handled up to here. Meaningless without dead letters.
    pub(super) requests_upto: Offset,
    pub(super) coverage: Coverage,
    queue: Arc<DeadLetterQueue>,
    /// True if the queue differs from its record.
    queue_changed: bool,
}

impl SubscriberProgress {
    /// The state of a new subscriber that begins after `upto`.
    pub(super) fn beginning(upto: Offset) -> Self {
        let (cursor, queue) = (Cursor::at(upto), Arc::default());
        let coverage = Coverage { began: Some(upto), ahead: Vec::new() };
        Self { cursor, requests_upto: upto, coverage, queue, queue_changed: false }
    }

    /// Decodes the values of the two records.
    pub(super) fn decode(
        keys: &RecordKeys,
        cursor: &[u8],
        queue: Option<&Bytes>,
    ) -> Result<Self, UnreadableRecord> {
        let (cursor, requests_upto, coverage) = keys.decode_cursor(cursor)?;
        let queue = queue.map(|queue| keys.decode_queue(queue)).transpose()?.unwrap_or_default();
        Ok(Self { cursor, requests_upto, coverage, queue: Arc::new(queue), queue_changed: false })
    }

    /// The state after the next event, which is at `position`, is processed.
    pub(super) fn after(&self, position: EventPosition) -> Self {
        Self { cursor: Cursor::after(position), ..self.clone() }
    }

    /// Moves the cursor to `upto`, and on over the ranges that begin there.
    pub(super) fn reach(&mut self, upto: Offset) {
        self.cursor = Cursor::at(upto);
        while self.coverage.ahead.first().is_some_and(|range| range.after <= self.cursor.upto) {
            self.cursor = self.cursor.max(self.coverage.ahead.remove(0).end);
        }
    }

    /// Takes over from a predecessor: what either has processed counts as processed, and the cursor moves to the first
    /// event that neither has.
    pub(super) fn inherit(&mut self, former: &Self) {
        let mut ranges = self.ranges();
        let is_known = self.coverage.began.is_some();
        self.queue_mut().inherit(former.queue(), |position| {
            is_known
                && ranges.iter().any(|it| position.offset > it.after && it.end.is_past(position))
        });
        ranges.extend(former.ranges());
        ranges.sort_unstable();
        let first = ranges[0].after;
        let began = (is_known && former.coverage.began.is_some()).then_some(first);
        self.coverage = Coverage { began, ahead: ranges };
        self.reach(first);
    }

    fn ranges(&self) -> Vec<ProcessedRange> {
        let own =
            ProcessedRange { after: self.coverage.began.unwrap_or_default(), end: self.cursor };
        self.coverage.ahead.iter().copied().chain([own]).collect()
    }

    pub(super) fn queue(&self) -> &DeadLetterQueue {
        &self.queue
    }

    pub(super) fn queue_mut(&mut self) -> &mut DeadLetterQueue {
        self.queue_changed = true;
        Arc::make_mut(&mut self.queue)
    }

    /// The writes that record this state.
    pub(super) fn writes(&self, keys: &RecordKeys) -> Vec<RecordWrite> {
        let value = Some(cursor_value(self.cursor, self.requests_upto, &self.coverage));
        let mut writes = vec![RecordWrite { key: keys.cursor.clone(), value }];
        if self.queue_changed {
            writes.push(RecordWrite { key: keys.queue.clone(), value: queue_value(&self.queue) });
        }
        writes
    }

    /// The same state once it is recorded.
    pub(super) fn recorded(self) -> Self {
        Self { queue_changed: false, ..self }
    }
}

/// The recorded progress of `subscriber`, and the offset at which its cursor was written.
pub(super) async fn read_progress(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Option<(Offset, SubscriberProgress)>, Fault> {
    let keys = RecordKeys::of(subscriber);
    // Read the cursor first: if both records change in between, a condition on the cursor fails.
    let Some(cursor) = journal.record(&keys.cursor).await? else { return Ok(None) };
    let queue = journal.record(&keys.queue).await?;
    match SubscriberProgress::decode(&keys, &cursor.value, queue.as_ref().map(|it| &it.value)) {
        Ok(progress) => Ok(Some((cursor.offset, progress))),
        Err(why) => Err(Fault::new(FaultCode::Unreadable, why.to_string())),
    }
}
