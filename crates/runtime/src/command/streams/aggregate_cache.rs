use std::hash::{BuildHasherDefault, DefaultHasher};

use catga_core::{AggregateState, StreamName};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

/// The capacity of the cache, measured in the payload bytes that were folded into the states.
const BYTES_MAX: u64 = 64 << 20;

/// The maximum weight of one state: a state is rarely as large as all events of a long stream.
const STATE_BYTES_MAX: u64 = 4 << 20;

/// The overhead of an entry.
const ENTRY_BYTES: u64 = 512;

/// The minimum version of a cached state. Shorter streams are just as fast to read.
const EVENTS_MIN: u64 = 8;

/// Caches the states of recently loaded aggregates, so that only newer events are read.
pub(crate) struct AggregateCache(Cache<StreamName, AggregateState, StateWeight, Hasher>);

/// Not randomized, since simulations must be deterministic.
type Hasher = BuildHasherDefault<DefaultHasher>;

#[derive(Clone)]
struct StateWeight;

impl Weighter<StreamName, AggregateState> for StateWeight {
    fn weight(&self, _: &StreamName, state: &AggregateState) -> u64 {
        ENTRY_BYTES + (state.bytes as u64).min(STATE_BYTES_MAX)
    }
}

impl AggregateCache {
    pub(crate) fn new() -> Self {
        let items = (BYTES_MAX / (4 * ENTRY_BYTES)) as usize;
        let hasher = Hasher::default();
        let lifecycle = DefaultLifecycle::default();
        // One shard, since an entry that is heavier than a shard is not cached.
        let options = OptionsBuilder::new()
            .shards(1)
            .estimated_items_capacity(items)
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

    /// Caches a state that is folded from applied events.
    pub(crate) fn insert(&self, stream: &StreamName, state: AggregateState) {
        debug_assert!(state.undecided.is_none(), "the state may never come to be");
        if state.version >= EVENTS_MIN {
            self.0.insert(stream.clone(), state);
        }
    }
}

catga_core::debug_struct!(AggregateCache, |it| len: it.0.len());
