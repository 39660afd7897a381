use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{AttemptId, MessageId, Offset, StreamName, Tag};

use crate::IdempotencyKey;

/// The heads of streams, records and tags, to which conditions refer, and those of idempotency keys.
///
/// The engine reads only keys that the entry contains. So a journal can load them from disk before it applies
/// the entry.
///
/// # Contract
/// 1. A `get_` returns the value of the last `put_` for that key.
/// 2. Keys that were never put, or were removed, are absent.
/// 3. The state changes only by `put_` and `append`, and is the same on every node.
/// 4. An idempotency key that has expired may be present or absent.
pub trait State {
    /// The head of a stream; none if it does not exist.
    fn get_stream(&self, name: &StreamName) -> Option<StreamHead>;
    /// Sets the head of a stream.
    fn put_stream(&mut self, name: &StreamName, head: StreamHead);

    /// Appends an event to a stream, like `get_stream` and `put_stream` in one step. Returns the former head, which is
    /// the default for a new stream.
    fn append(&mut self, name: &StreamName, offset: Offset, writer: AttemptId) -> StreamHead {
        let former = self.get_stream(name).unwrap_or_default();
        self.put_stream(name, StreamHead { version: former.version + 1, offset, writer });
        former
    }

    /// A record; none if it does not exist.
    fn get_record(&self, key: &StreamName) -> Option<RecordHead>;
    /// Writes a record, or deletes it.
    fn put_record(&mut self, key: &StreamName, head: Option<RecordHead>);

    /// The offset of the last event with the tag; none if there is no such event.
    fn get_tag(&self, tag: &Tag) -> Option<Offset>;
    /// Sets the offset of the last event with the tag.
    fn put_tag(&mut self, tag: &Tag, last: Offset);

    /// The command of an idempotency key; none if the key is unknown.
    fn get_key(&self, key: &IdempotencyKey) -> Option<KeyHead>;
    /// Sets the command of an idempotency key.
    fn put_key(&mut self, key: Arc<IdempotencyKey>, head: KeyHead);

    /// As `get_key`, for the key of the effect at `place` in the entry that is being applied. A state that has loaded
    /// the keys of that entry need not hash them again.
    fn get_entry_key(&self, place: usize, key: &IdempotencyKey) -> Option<KeyHead> {
        let _ = place;
        self.get_key(key)
    }
    /// As `put_key`, for that key.
    fn put_entry_key(&mut self, place: usize, key: &IdempotencyKey, head: KeyHead) {
        let _ = place;
        self.put_key(Arc::new(key.clone()), head);
    }

    /// Called before each entry with its journal time, so that the state can remove expired keys.
    fn expire_keys(&mut self, time_ms: u64) {
        let _ = time_ms;
    }
}

/// The command that was recorded under an idempotency key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyHead {
    /// The id of the command.
    pub id: MessageId,
    /// The offset of its effect.
    pub offset: Offset,
    /// The hash of its payload.
    pub payload_hash: u64,
    /// The journal time at which the key expires.
    pub expires_ms: u64,
}

impl KeyHead {
    /// True if the key is still remembered at the journal time `time_ms`.
    pub const fn is_live(&self, time_ms: u64) -> bool {
        time_ms < self.expires_ms
    }
}

/// The head of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamHead {
    /// The number of its events.
    pub version: u64,
    /// The offset of the effect that wrote the last one.
    pub offset: Offset,
    /// The attempt that made that effect.
    pub writer: AttemptId,
}

/// The current value of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordHead {
    /// The offset of the effect that wrote it last; its fencing token.
    pub offset: Offset,
    /// Its value.
    pub value: Bytes,
}
