use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use catga_vocabulary::{Offset, StreamName};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

/// Caches landmarks: offsets within long streams, from which a backward read can start.
///
/// An event links only to its predecessor. Without landmarks, each page near the start of a stream would traverse all
/// later events. Landmarks are derived from the history, so an eviction only costs time.
pub(super) struct StreamLandmarks(Cache<StreamName, Arc<[Offset]>, Bytes, Hasher>);

/// The maximum size of all landmarks: those of some 400 million small events.
const BYTES_MAX: u64 = 8 << 20;

/// The cache overhead per stream, in bytes.
const STREAM_BYTES: u64 = 256;

/// Not randomized, so that simulations are deterministic.
type Hasher = BuildHasherDefault<DefaultHasher>;

#[derive(Clone)]
struct Bytes;

impl Weighter<StreamName, Arc<[Offset]>> for Bytes {
    fn weight(&self, _: &StreamName, landmarks: &Arc<[Offset]>) -> u64 {
        STREAM_BYTES + size_of_val(&**landmarks) as u64
    }
}

impl StreamLandmarks {
    pub(super) fn new() -> Self {
        let streams = (BYTES_MAX / STREAM_BYTES / 4) as usize;
        // One shard, since the landmarks of a stream are not kept if they exceed the share of theirs.
        let options = OptionsBuilder::new()
            .shards(1)
            .estimated_items_capacity(streams)
            .weight_capacity(BYTES_MAX)
            .build()
            .expect("both capacities are set");
        Self(Cache::with_options(options, Bytes, Hasher::default(), DefaultLifecycle::default()))
    }

    /// The first known effect of the stream after `offset`.
    pub(super) fn after(&self, stream: &StreamName, offset: Offset) -> Option<Offset> {
        let landmarks = self.0.get(stream)?;
        landmarks.get(landmarks.partition_point(|landmark| *landmark <= offset)).copied()
    }

    /// Adds the landmarks that a walk has found.
    pub(super) fn add(&self, stream: &StreamName, found: &[Offset]) {
        if found.is_empty() {
            return;
        }
        let known = self.0.get(stream);
        let mut all = [known.as_deref().unwrap_or_default(), found].concat();
        all.sort();
        all.dedup();
        self.0.insert(stream.clone(), all.into());
    }
}

catga_host::debug_fields!(StreamLandmarks { .. });
