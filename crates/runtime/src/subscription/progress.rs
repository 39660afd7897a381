use std::sync::Arc;

use bytes::Bytes;
use catga_core::Offset;
use catga_engine::RecordWrite;

use super::cursor::{Cursor, EventPosition};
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
    queue: Arc<DeadLetterQueue>,
    /// True if the queue differs from its record.
    queue_changed: bool,
}

impl SubscriberProgress {
    /// The state of a new subscriber that begins after `upto`.
    pub(super) fn beginning(upto: Offset) -> Self {
        let (cursor, queue) = (Cursor::at(upto), Arc::default());
        Self { cursor, requests_upto: upto, queue, queue_changed: false }
    }

    /// Decodes the values of the two records.
    pub(super) fn decode(
        keys: &RecordKeys,
        cursor: &[u8],
        queue: Option<&Bytes>,
    ) -> Result<Self, UnreadableRecord> {
        let (cursor, requests_upto) = keys.decode_cursor(cursor)?;
        let queue = queue.map(|queue| keys.decode_queue(queue)).transpose()?.unwrap_or_default();
        Ok(Self { cursor, requests_upto, queue: Arc::new(queue), queue_changed: false })
    }

    /// The state after the next event, which is at `position`, is processed.
    pub(super) fn after(&self, position: EventPosition) -> Self {
        Self { cursor: Cursor::after(position), ..self.clone() }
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
        let value = Some(cursor_value(self.cursor, self.requests_upto));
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
