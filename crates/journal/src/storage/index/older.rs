//! Decides which deletions a new table needs.
//!
//! A range read passes each deletion, and most records of the agenda live briefly. So a table keeps only the deletions
//! that hide a value. Filters alone would keep about one in a hundred of the others for each older table.

use std::sync::Arc;

use bytes::Bytes;

use super::table::Table;
use super::{block, bloom_filter};

/// The tables below a new one, newest first.
pub(super) struct OlderTables<'a> {
    tables: &'a [Arc<Table>],
    /// The last block that was read of each table. Keys in ascending order so read no block twice.
    blocks: Vec<Option<(usize, Bytes)>>,
}

impl<'a> OlderTables<'a> {
    pub(super) fn new(tables: &'a [Arc<Table>]) -> Self {
        Self { tables, blocks: vec![None; tables.len()] }
    }

    /// False if a lookup in these tables finds no value of `key`.
    ///
    /// True also if a block cannot be read: one deletion more is always correct.
    pub(super) fn may_have_value(&mut self, key: &[u8]) -> bool {
        let hash = bloom_filter::hash(key);
        for (table, last) in self.tables.iter().zip(&mut self.blocks) {
            if !table.filter.may_contain(hash) {
                continue;
            }
            let Some(number) = table.footer.block_with(key) else { continue };
            if last.as_ref().is_none_or(|(read, _)| *read != number) {
                *last = table.block(number).ok().map(|bytes| (number, bytes));
            }
            match last.as_ref().map(|(_, bytes)| block::find(bytes, key)) {
                Some(Ok(None)) => {}
                Some(Ok(Some(value))) => return value.is_some(),
                Some(Err(())) | None => return true,
            }
        }
        false
    }
}
