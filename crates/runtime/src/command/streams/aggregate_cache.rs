//! Keeps the states of recently loaded aggregates in memory, so that the next load reads only the newer events.
//!
//! The size of a state is not known. The cache estimates it by the payload bytes that were folded into the state.

use std::hash::{BuildHasherDefault, DefaultHasher};

use catga_vocabulary::{AggregateState, StreamName};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

/// The capacity of the cache, measured in the payload bytes that were folded into the states.
const BYTES_MAX: u64 = 64 << 20;

/// One state counts as at most this many bytes. Without a cap, the estimate for a long stream would be far too high: a
/// state is rarely as large as all its events.
const STATE_BYTES_MAX: u64 = 4 << 20;

/// The bytes that are counted for each entry in addition to its state.
const ENTRY_BYTES: u64 = 512;

/// A state is cached only if its stream has at least this many events. A shorter stream is just as fast to read again.
const EVENTS_MIN: u64 = 8;

/// The last known state of each recently loaded stream. A state may lack the newest events.
pub(crate) struct AggregateCache(Cache<StreamName, AggregateState, StateWeight, Hasher>);

/// A hasher without a random seed, since simulations must be deterministic.
type Hasher = BuildHasherDefault<DefaultHasher>;

/// Estimates the memory of an entry, in bytes.
#[derive(Clone)]
struct StateWeight;

impl Weighter<StreamName, AggregateState> for StateWeight {
    fn weight(&self, _: &StreamName, state: &AggregateState) -> u64 {
        ENTRY_BYTES + (state.bytes as u64).min(STATE_BYTES_MAX)
    }
}

impl AggregateCache {
    pub(crate) fn new() -> Self {
        let estimated_items = (BYTES_MAX / (4 * ENTRY_BYTES)) as usize;
        let hasher = Hasher::default();
        let lifecycle = DefaultLifecycle::default();
        // Use a single shard. `quick_cache` divides the capacity among its shards, and does not cache an entry that is
        // heavier than one shard's share.
        let options = OptionsBuilder::new()
            .shards(1)
            .estimated_items_capacity(estimated_items)
            .weight_capacity(BYTES_MAX)
            .build()
            .expect("both capacities are set");
        Self(Cache::with_options(options, StateWeight, hasher, lifecycle))
    }

    pub(crate) fn get(&self, stream: &StreamName) -> Option<AggregateState> {
        self.0.get(stream)
    }

    pub(crate) fn remove(&self, stream: &StreamName) {
        self.0.remove(stream);
    }

    /// Caches `state`, unless its stream is short. The state must be folded from applied events only.
    pub(crate) fn insert(&self, stream: &StreamName, state: AggregateState) {
        debug_assert!(state.undecided.is_none(), "the state may never come to be");
        if state.version >= EVENTS_MIN {
            self.0.insert(stream.clone(), state);
        }
    }
}

catga_vocabulary::debug_struct!(AggregateCache, |cache| len: cache.0.len());
