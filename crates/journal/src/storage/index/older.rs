//! Decides which tombstones a new table needs.
//!
//! A range read scans every tombstone, and most agenda records are short-lived. So a table keeps only the tombstones
//! that hide a value. Bloom filters alone would keep about 1% of the others per older table.

use std::sync::Arc;

use bytes::Bytes;

use super::table::Table;
use super::{Options, block, bloom_filter};
use crate::storage::segment::SegmentError;

/// The tables below a new one, newest first.
pub(super) struct OlderTables<'a> {
    tables: &'a [Arc<Table>],
    /// The last block that was read of each table. Lookups in ascending key order therefore read each block once.
    blocks: Vec<Option<(usize, Bytes)>>,
    /// Why a block could not be read, if one could not.
    failure: Option<SegmentError>,
}

impl<'a> OlderTables<'a> {
    pub(super) fn new(tables: &'a [Arc<Table>]) -> Self {
        Self { tables, blocks: vec![None; tables.len()], failure: None }
    }

    /// False if a lookup in these tables finds no value of `key`.
    ///
    /// True also if a block cannot be read: an extra tombstone hides nothing.
    pub(super) fn may_have_value(&mut self, key: &[u8]) -> bool {
        let hash = bloom_filter::hash(key);
        for (table, last) in self.tables.iter().zip(&mut self.blocks) {
            let held = last.as_ref().map(|(number, _)| *number);
            let Some(number) = table.block_for(key, hash, |number| held == Some(number)) else {
                continue;
            };
            if held != Some(number) {
                let read = table.block(number).map_err(|error| self.failure = Some(error));
                *last = read.ok().map(|bytes| (number, bytes));
            }
            match last.as_ref().map(|(_, bytes)| block::find(bytes, key)) {
                Some(Ok(None)) => {}
                Some(Ok(Some(value))) => return value.is_some(),
                Some(Err(())) | None => return true,
            }
        }
        false
    }

    /// Fails if a block could not be read and the tables have tallies, which an extra tombstone would falsify.
    pub(super) fn check_exact(&mut self, options: Options) -> Result<(), SegmentError> {
        match self.failure.take() {
            Some(error) if options.has_tallies => Err(error),
            _ => Ok(()),
        }
    }
}
