use bytes::Bytes;

use super::table::Table;
use super::{Index, KeyChange, block};
use crate::PAGE_BYTES;
use crate::storage::segment::SegmentError;

/// The first changes that one table has in a range of keys.
#[derive(Debug, Default)]
pub(crate) struct TableRange {
    pub(crate) changes: Vec<KeyChange>,
    /// The next key; none if the table has no more in the range.
    pub(crate) unread: Option<Bytes>,
}

impl Index {
    /// Reads from each table, newest first, at most `limit` changes whose keys begin with `prefix` and are not below
    /// `from`.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) fn ranges(
        &self,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<TableRange>, SegmentError> {
        let ranges = self.tables.iter().map(|table| table.range(prefix, from, limit));
        ranges.collect::<Result<Vec<_>, _>>().inspect_err(|error| _ = self.report(error))
    }
}

impl Table {
    fn range(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<TableRange, SegmentError> {
        let mut range = TableRange::default();
        let mut bytes = 0;
        for number in self.footer.block_with(from).unwrap_or(0)..self.footer.blocks {
            let block = self.block(number)?;
            let mut at = 0;
            while at < block.len() {
                let change = block::change_at(&block, at).ok_or_else(|| self.invalid(number))?;
                at = change.end();
                let key = change.key(&block);
                if key < from {
                    continue;
                }
                if !key.starts_with(prefix) {
                    return Ok(range);
                }
                let key = block.slice_ref(key);
                if range.changes.len() == limit || bytes >= PAGE_BYTES {
                    return Ok(TableRange { unread: Some(key), ..range });
                }
                bytes += change.len();
                range.changes.push((key, change.value(&block).map(|value| block.slice_ref(value))));
            }
        }
        Ok(range)
    }
}
