//! [`BlockCache`] keeps the blocks of tables that a scan has read, or that lookups have read twice within a short time.
//!
//! A block enters only after its checksum was verified, and a table never changes. So the cache is never stale.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use super::indexed_block::IndexedBlock;
use crate::storage::index::table::Table;
use crate::storage::segment::SegmentError;

/// The maximum size of all blocks in the cache.
const BYTES_MAX: u64 = 16 << 20;

/// What a block takes beside its contents.
const OVERHEAD_BYTES: u64 = 256;

/// About as many blocks as fit into the cache.
const BLOCKS: usize = 8192;

/// Fixed, so that a simulation reads the same blocks on any machine.
const SHARDS: usize = 16;

/// Not randomized, so that simulations are deterministic.
type Hasher = foldhash::quality::FixedState;

/// The numbers of a store, of its table and of the block.
type BlockId = [u64; 3];

/// The cache that all [`OrderedStore`](super::OrderedStore)s of a node share.
pub struct BlockCache {
    blocks: Cache<BlockId, Arc<IndexedBlock>, BlockWeight, Hasher>,
    /// The hashes of blocks that lookups have read lately. Most of those in a large store are not needed again soon, and
    /// to cache them would only slow down their reads.
    missed: Box<[AtomicU32]>,
    stores: AtomicU64,
}

/// The access of one store to the cache. The names of tables are unique only while a store is open.
#[derive(Clone, Debug)]
pub(super) struct StoreCache {
    shared: Arc<BlockCache>,
    store: u64,
}

/// Why a block is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Lookup,
    /// A range is often counted, and scanned right afterwards.
    Range,
}

#[derive(Clone)]
struct BlockWeight;

impl Weighter<BlockId, Arc<IndexedBlock>> for BlockWeight {
    fn weight(&self, _: &BlockId, block: &Arc<IndexedBlock>) -> u64 {
        OVERHEAD_BYTES + block.bytes_in_memory() as u64
    }
}

impl Default for BlockCache {
    fn default() -> Self {
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(BLOCKS)
            .weight_capacity(BYTES_MAX)
            .build()
            .expect("both capacities are set");
        let lifecycle = DefaultLifecycle::default();
        Self {
            blocks: Cache::with_options(options, BlockWeight, Hasher::default(), lifecycle),
            missed: (0..BLOCKS).map(|_| AtomicU32::new(0)).collect(),
            stores: AtomicU64::new(0),
        }
    }
}

impl BlockCache {
    /// Notes that the block `id` is not in the cache. True if that has happened lately too.
    fn is_missed_again(&self, id: BlockId) -> bool {
        let hash = Hasher::default().hash_one(id);
        let mark = (hash >> 32) as u32;
        // Relaxed: a race only decides whether a block is cached.
        self.missed[hash as usize % BLOCKS].swap(mark, Ordering::Relaxed) == mark
    }
}

impl StoreCache {
    pub(super) fn new(shared: Arc<BlockCache>) -> Self {
        let store = shared.stores.fetch_add(1, Ordering::Relaxed);
        Self { shared, store }
    }

    fn id(&self, table: &Table, number: usize) -> BlockId {
        [self.store, table.name.0, number as u64]
    }

    /// True if the block `number` of `table` is in the cache.
    pub(super) fn has(&self, table: &Table, number: usize) -> bool {
        self.shared.blocks.contains_key(&self.id(table, number))
    }

    /// The block `number` of `table`, from the cache or else from the file.
    pub(super) fn block(
        &self,
        table: &Table,
        number: usize,
        purpose: Purpose,
    ) -> Result<Arc<IndexedBlock>, SegmentError> {
        let id = self.id(table, number);
        if let Some(block) = self.shared.blocks.get(&id) {
            return Ok(block);
        }
        let block = IndexedBlock::of(table.block(number)?).ok_or_else(|| table.invalid(number))?;
        let block = Arc::new(block);
        if purpose == Purpose::Range || self.shared.is_missed_again(id) {
            self.shared.blocks.insert(id, Arc::clone(&block));
        }
        Ok(block)
    }
}

catga_host::debug_fields!(BlockCache { .. });
