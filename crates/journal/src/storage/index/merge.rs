use std::sync::Arc;

use bytes::Bytes;

use super::IsExpired;
use super::block::{self, ChangeRange};
use super::builder::TableBuilder;
use super::older::OlderTables;
use super::table::{BLOCK, Table};
use super::table_dir::TableDir;
use crate::storage::segment::{Scan, SegmentError};

/// An incremental merge of several tables into one.
#[derive(Debug)]
pub(super) struct Merge {
    pub(super) inputs: Vec<Arc<Table>>,
    cursors: Vec<TableCursor>,
    pub(super) output: TableBuilder,
    /// The budget that the last change has left for [later](super::compaction::continue_merge).
    pub(super) deferred_bytes: u64,
}

/// The read position in a table.
#[derive(Debug)]
struct TableCursor {
    table: Arc<Table>,
    scan: Scan,
    block: Bytes,
    /// The number of blocks read.
    blocks: usize,
    /// The next change in the current block; none at the end.
    next: Option<ChangeRange>,
}

impl Merge {
    /// Starts to merge `inputs`, which are adjacent in age, newest first.
    pub(super) fn start(dir: &TableDir, inputs: &[Arc<Table>]) -> Result<Self, SegmentError> {
        let cursors = inputs.iter().map(TableCursor::open).collect::<Result<Vec<_>, _>>()?;
        let keys = inputs.iter().map(|table| table.footer.count).sum();
        let output = TableBuilder::create(dir, keys)?;
        Ok(Self { inputs: inputs.to_vec(), cursors, output, deferred_bytes: 0 })
    }

    /// Merges about `bytes` more bytes; true at the end. The output is durable on return.
    ///
    /// `older` are the tables below the inputs.
    pub(super) async fn advance(
        &mut self,
        older: &[Arc<Table>],
        bytes: u64,
        is_expired: IsExpired<'_>,
    ) -> Result<bool, SegmentError> {
        let mut merged = 0;
        let mut older = OlderTables::new(older);
        loop {
            let is_done = self.merge(&mut older, &mut merged, bytes, is_expired)?;
            older.check_exact(self.output.options)?;
            self.output.sync().await?;
            if is_done || merged >= bytes {
                return Ok(is_done);
            }
        }
    }

    /// Merges until `bytes` are reached or a sync is due; true at the end.
    fn merge(
        &mut self,
        older: &mut OlderTables<'_>,
        merged: &mut u64,
        bytes: u64,
        is_expired: IsExpired<'_>,
    ) -> Result<bool, SegmentError> {
        while *merged < bytes && !self.output.is_sync_due() {
            let heads = self.cursors.iter().enumerate();
            let heads = heads.filter_map(|(place, cursor)| Some((cursor.key()?, place)));
            // Of equal keys the first wins, since its table is the newest.
            let Some((_, newest)) = heads.min() else { return Ok(true) };
            let (cursor, others) = self.cursors[newest..].split_first_mut().expect("it has a key");
            let Some(change) = &cursor.next else { return Ok(true) };
            let key = change.key(&cursor.block);
            let value = change.value(&cursor.block);
            if value.map_or_else(|| older.may_have_value(key), |value| !is_expired(key, value)) {
                self.output.push(key, value);
            }
            for other in others.iter_mut().filter(|other| other.key() == Some(key)) {
                *merged += other.step()?;
            }
            *merged += cursor.step()?;
        }
        Ok(false)
    }
}

impl TableCursor {
    fn open(table: &Arc<Table>) -> Result<Self, SegmentError> {
        let reader = &table.reader;
        let scan = reader.scan_between(reader.start(), table.footer.blocks_end);
        let table = Arc::clone(table);
        let block = Bytes::new();
        let mut cursor = Self { table, scan, block, blocks: 0, next: None };
        cursor.step()?;
        Ok(cursor)
    }

    fn key(&self) -> Option<&[u8]> {
        self.next.as_ref().map(|next| next.key(&self.block))
    }

    /// Advances to the next change or the end. Returns the size of the previous one.
    fn step(&mut self) -> Result<u64, SegmentError> {
        let reader = &self.table.reader;
        let left = self.next.take();
        let mut at = left.as_ref().map_or(0, ChangeRange::end);
        let bytes = left.map_or(0, |left| left.len() as u64);
        if at == self.block.len() {
            if self.blocks == self.table.footer.blocks {
                return Ok(bytes);
            }
            let frame = self.scan.expect_next()?;
            if frame.kind != BLOCK || frame.position != self.blocks as u64 {
                return Err(reader.corrupt(frame.at, "unexpected block"));
            }
            self.block = frame.payload;
            at = 0;
            self.blocks += 1;
        }
        let next = block::change_at(&self.block, at);
        let begins = || self.table.footer.block_range(self.blocks - 1).0;
        let next = next.ok_or_else(|| reader.corrupt(begins(), "invalid block"))?;
        self.next = Some(next);
        Ok(bytes)
    }
}
