//! Runs: the layers that are in memory. Each write makes one, and merges it with the newest runs of a similar size.
//!
//! So each run is more than twice as large as the next newer one, and a read passes few of them.

use std::sync::Arc;

use bytes::Bytes;

use super::Changes;
use super::layer::Layer;
use super::merged::Merged;
use super::snapshot::get;
use crate::storage::index::block;
use crate::storage::partition::partition_point;
use crate::storage::segment::SegmentError;

/// A block ends once it reaches this size. A lookup reads half a block on average.
const BLOCK_BYTES: usize = 2 << 10;

/// Sorted changes in memory.
#[derive(Default)]
pub(super) struct Run {
    /// In the format of a table's blocks. None of them is empty.
    pub(super) blocks: Vec<Bytes>,
    /// For each block, the number of values before it, less the number of deletions.
    pub(super) tallies: Vec<i64>,
    pub(super) bytes: u64,
}

#[derive(Default)]
struct RunBuilder {
    run: Run,
    block: Vec<u8>,
    tally: i64,
}

impl Run {
    pub(super) fn first_key(&self, number: usize) -> &[u8] {
        let bytes = &self.blocks[number];
        block::change_at(bytes, 0).expect("a block is not empty").key(bytes)
    }

    /// Looks up `key`: not in this run, deleted, or its value.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let later = partition_point(self.blocks.len(), |number| self.first_key(number) <= key);
        let bytes = &self.blocks[later.checked_sub(1)?];
        let found = block::find(bytes, key).expect("the block was made in memory")?;
        Some(found.map(|value| bytes.slice_ref(value)))
    }
}

impl RunBuilder {
    /// Adds a change. Its key is greater than the one before.
    fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        if self.block.is_empty() {
            self.run.tallies.push(self.tally);
        }
        block::put(&mut self.block, key, value);
        self.tally += if value.is_some() { 1 } else { -1 };
        if self.block.len() >= BLOCK_BYTES {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        self.run.bytes += self.block.len() as u64;
        self.run.blocks.push(Bytes::copy_from_slice(&self.block));
        self.block.clear();
    }

    fn finish(mut self) -> Layer {
        if !self.block.is_empty() {
            self.end_block();
        }
        Layer::Run(Arc::new(self.run))
    }
}

/// Sorts `changes` into a run; `None` if there are none.
pub(super) fn of_changes(mut changes: Changes) -> Option<Layer> {
    changes.sort(|_, _| true);
    if changes.iter().len() == 0 {
        return None;
    }
    let mut builder = RunBuilder::default();
    for (key, value) in changes.iter() {
        builder.push(key, value);
    }
    Some(builder.finish())
}

/// Merges `newest` with those of the first `open_runs` of `layers` that are not much larger. Returns the result, and
/// the number of layers that it replaces.
pub(super) fn merge_due(
    newest: Layer,
    layers: &[Layer],
    open_runs: usize,
) -> Result<(Layer, usize), SegmentError> {
    let mut bytes = newest.bytes();
    let mut inputs = vec![newest];
    for run in &layers[..open_runs] {
        if run.bytes() > 2 * bytes {
            break;
        }
        bytes += run.bytes();
        inputs.push(run.clone());
    }
    let replaced = inputs.len() - 1;
    if replaced == 0 {
        return Ok((inputs.remove(0), 0));
    }

    let older = &layers[replaced..];
    let mut merged = Merged::of_all(&inputs)?;
    let mut builder = RunBuilder::default();
    while let Some(change) = merged.next()? {
        // A deletion that has met its value is dropped with that value, or the tally would count the deletion alone.
        // But an overwritten key may have one more value in an older layer, which must stay hidden.
        let has_met_value = change.value.is_none() && change.hides_another;
        if !has_met_value || get(older, &change.key)?.is_some() {
            builder.push(&change.key, change.value.as_deref());
        }
    }
    Ok((builder.finish(), replaced))
}

catga_host::debug_fields!(Run { bytes, .. });
