use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{AttemptId, Offset, StreamName, Tag};

use crate::packed::{NameList, NameMap};
use crate::sharded::ShardedMap;
use crate::{IdempotencyKey, KeyHead, RecordHead, State, StreamHead};

/// A [`State`] in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryState {
    pub(crate) streams: NameMap<StreamHead>,
    pub(crate) records: ShardedMap<StreamName, RecordHead>,
    pub(crate) tags: NameMap<Offset>,
    pub(crate) keys: ShardedMap<Arc<IdempotencyKey>, KeyHead>,
}

impl MemoryState {
    /// An empty state.
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of streams, records and tags.
    pub fn head_count(&self) -> usize {
        self.streams.len() + self.records.len() + self.tags.len()
    }

    /// The head of every stream, in no particular order.
    pub fn streams(&self) -> impl Iterator<Item = (&str, &StreamHead)> {
        self.streams.iter()
    }

    /// The names of all streams.
    pub fn stream_names(&self) -> &NameList {
        self.streams.names()
    }

    /// Every record, in no particular order.
    pub fn records(&self) -> impl Iterator<Item = (&StreamName, &RecordHead)> {
        self.records.iter()
    }

    /// The last offset of every tag, in no particular order.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &Offset)> {
        self.tags.iter()
    }

    /// Every idempotency key, expired or not, in no particular order.
    pub fn keys(&self) -> impl Iterator<Item = (&Arc<IdempotencyKey>, &KeyHead)> {
        self.keys.iter()
    }

    /// Removes an idempotency key that has expired.
    pub fn remove_key(&mut self, key: &IdempotencyKey) {
        self.keys.remove(key);
    }
}

impl State for MemoryState {
    fn get_stream(&self, name: &StreamName) -> Option<StreamHead> {
        self.streams.get(name.as_str()).copied()
    }

    fn put_stream(&mut self, name: &StreamName, head: StreamHead) {
        *self.streams.or_default(name.as_str()) = head;
    }

    fn append(&mut self, name: &StreamName, offset: Offset, writer: AttemptId) -> StreamHead {
        let head = self.streams.or_default(name.as_str());
        let version = head.version + 1;
        std::mem::replace(head, StreamHead { version, offset, writer })
    }

    fn get_record(&self, key: &StreamName) -> Option<RecordHead> {
        self.records.get(key).cloned()
    }

    fn put_record(&mut self, key: &StreamName, head: Option<RecordHead>) {
        let Some(head) = head else {
            return self.records.remove(key);
        };
        // Copied, since a shared value would keep its whole entry in memory.
        let value = Bytes::copy_from_slice(&head.value);
        self.records.put(key, RecordHead { value, ..head });
    }

    fn get_tag(&self, tag: &Tag) -> Option<Offset> {
        self.tags.get(tag.as_str()).copied()
    }

    fn put_tag(&mut self, tag: &Tag, last: Offset) {
        *self.tags.or_default(tag.as_str()) = last;
    }

    fn get_key(&self, key: &IdempotencyKey) -> Option<KeyHead> {
        self.keys.get(key).copied()
    }

    fn put_key(&mut self, key: Arc<IdempotencyKey>, head: KeyHead) {
        self.keys.put(&key, head);
    }
}
