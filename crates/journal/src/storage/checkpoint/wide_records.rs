//! Keeps the records with many events that were decoded last.
//!
//! A record is decoded as a whole. Without this, reading each stream or each page of an import would cost the square of
//! its events.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use catga_vocabulary::{Offset, StreamName};
use parking_lot::Mutex;

use crate::storage::record::Record;
use crate::storage::wide_effect::{ByStream, WIDE_EVENTS};

/// The most memory of the kept records. The oldest one is dropped first, and the last two never.
const BYTES_MAX: usize = 16 << 20;

/// The estimated memory of a decoded event, besides its encoding.
const EVENT_BYTES: usize = 256;

/// The kept records of one archive.
#[derive(Debug, Default)]
pub(super) struct WideRecords(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    by_offset: BTreeMap<Offset, Arc<SharedRecord>>,
    /// Oldest first, each with its estimated memory.
    order: VecDeque<(Offset, usize)>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct SharedRecord {
    pub(super) record: Record,
    by_stream: OnceLock<ByStream>,
}

impl WideRecords {
    pub(super) fn get(&self, offset: Offset) -> Option<Arc<SharedRecord>> {
        self.0.lock().by_offset.get(&offset).cloned()
    }

    /// Keeps `record` if it is wide. Its encoding has `encoded` bytes.
    pub(super) fn offer(
        &self,
        offset: Offset,
        encoded: usize,
        record: Record,
    ) -> Arc<SharedRecord> {
        let events = record.links.len();
        let shared = Arc::new(SharedRecord { record, by_stream: OnceLock::new() });
        if events >= WIDE_EVENTS {
            let mut kept = self.0.lock();
            let bytes = encoded + EVENT_BYTES * events;
            if kept.by_offset.insert(offset, shared.clone()).is_none() {
                kept.order.push_back((offset, bytes));
                kept.bytes += bytes;
            }
            while kept.bytes > BYTES_MAX
                && kept.order.len() > 2
                && let Some((oldest, bytes)) = kept.order.pop_front()
            {
                kept.by_offset.remove(&oldest);
                kept.bytes -= bytes;
            }
        }
        shared
    }
}

impl SharedRecord {
    /// The places of the events of `stream`, in order.
    pub(super) fn places_of(&self, stream: &StreamName) -> Cow<'_, [u32]> {
        let events = &self.record.effect.events;
        let name = |place: usize| &events[place].stream;
        match events.len() {
            1 if name(0) == stream => Cow::Borrowed(&[0]),
            count @ ..WIDE_EVENTS => {
                (0..count as u32).filter(|place| name(*place as usize) == stream).collect()
            }
            count => {
                self.by_stream.get_or_init(|| ByStream::new(count, name)).of(stream, name).into()
            }
        }
    }
}
