//! Keeps the latest states that the store cannot take, such as those with a field that serde skips.
//!
//! Without them, each batch and each list would fold such a stream from its first event.

use std::collections::BTreeMap;

use bytes::Bytes;
use catga_vocabulary::StreamName;

use super::definition::AnyState;
use super::layout::StreamRecord;

/// A shorter stream is cheap to fold again, and must not displace a long one.
const VERSION_MIN: u64 = 32;

/// The size of the states in each of the two halves, when they are encoded.
const HALF_BYTES: usize = 16 << 20;

/// The memory of a kept state beyond its encoded size, roughly.
const STATE_BYTES: usize = 256;

/// A cache in two halves. Once the newer half is full, it replaces the older one.
#[derive(Debug, Default)]
pub(super) struct KeptStates {
    newer: BTreeMap<StreamName, KeptState>,
    older: BTreeMap<StreamName, KeptState>,
    newer_bytes: usize,
}

#[derive(Debug)]
struct KeptState {
    moment: Moment,
    bytes: usize,
    state: AnyState,
}

/// Orders the states of one stream. A forgotten stream that begins again repeats its versions.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Moment {
    beginning: Bytes,
    version: u64,
}

impl Moment {
    fn of(record: &StreamRecord) -> Self {
        // A copy, since the record's bytes keep a whole block alive.
        Self { beginning: Bytes::copy_from_slice(&record.beginning), version: record.version }
    }
}

impl KeptStates {
    /// The state of `stream` at the version of `record`, if it is kept.
    pub(super) fn get(&self, stream: &StreamName, record: &StreamRecord) -> Option<AnyState> {
        let kept = self.find(stream).filter(|kept| kept.moment == Moment::of(record))?;
        Some(kept.state.clone())
    }

    /// Keeps the `state` of `record`, unless a later one is kept.
    pub(super) fn keep(&mut self, stream: &StreamName, record: &StreamRecord, state: &AnyState) {
        let moment = Moment::of(record);
        let has_later = self.find(stream).is_some_and(|kept| kept.moment > moment);
        if record.version < VERSION_MIN || has_later {
            return;
        }
        self.older.remove(stream);
        self.newer_bytes -= self.newer.remove(stream).map_or(0, |former| former.bytes);
        if self.newer_bytes >= HALF_BYTES {
            self.older = std::mem::take(&mut self.newer);
            self.newer_bytes = 0;
        }

        let bytes = STATE_BYTES + record.state_bytes();
        self.newer_bytes += bytes;
        self.newer.insert(stream.clone(), KeptState { moment, bytes, state: state.clone() });
    }

    fn find(&self, stream: &StreamName) -> Option<&KeptState> {
        self.newer.get(stream).or_else(|| self.older.get(stream))
    }
}
