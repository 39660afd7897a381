//! Keeps the records with events of many streams that were decoded last.
//!
//! A record is decoded as a whole. Without this, loading each stream of an import would cost the square of its events.

use std::collections::VecDeque;
use std::sync::Arc;

use catga_core::Offset;
use parking_lot::Mutex;

use crate::storage::record::Record;

/// A record with fewer events is cheap to decode again.
const EVENTS_MIN: usize = 64;

/// The most memory of the kept records. The oldest one is dropped first, and the last one never.
const BYTES_MAX: usize = 16 << 20;

/// The estimated memory of a decoded event, besides its encoding.
const EVENT_BYTES: usize = 256;

/// The kept records of one archive, each with its estimated memory.
#[derive(Debug, Default)]
pub(super) struct WideRecords(Mutex<VecDeque<(Offset, usize, Arc<Record>)>>);

impl WideRecords {
    pub(super) fn get(&self, offset: Offset) -> Option<Arc<Record>> {
        self.0.lock().iter().find(|(kept, ..)| *kept == offset).map(|(.., record)| record.clone())
    }

    /// Keeps `record` if it is wide. Its encoding has `encoded` bytes.
    pub(super) fn offer(&self, offset: Offset, encoded: usize, record: Record) -> Arc<Record> {
        let record = Arc::new(record);
        let events = &record.effect.events;
        if events.len() >= EVENTS_MIN && events.iter().any(|it| it.stream != events[0].stream) {
            let mut kept = self.0.lock();
            kept.push_back((offset, encoded + EVENT_BYTES * events.len(), record.clone()));
            let mut bytes: usize = kept.iter().map(|(_, bytes, _)| bytes).sum();
            while bytes > BYTES_MAX && kept.len() > 1 {
                bytes -= kept.pop_front().map_or(0, |(_, bytes, _)| bytes);
            }
        }
        record
    }
}
