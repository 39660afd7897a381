use std::sync::Arc;

use super::bloom_filter;
use super::footer::FooterBuilder;
use super::table::{BLOCK, FILTER_PART_BYTES, FOOTER, TALLIES, TRAILER, Table};
use super::table_dir::TableDir;
use super::table_filter::{FILTER_PAGE_BYTES, StoredFilter, TableFilter};
use super::{Options, TableName, block};
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{
    FileKind, Head, SYNC_BYTES, SegmentError, SegmentWriter, frame_bytes,
};

/// The smallest size that can be allocated for a new file.
const HEADER_BYTES: u64 = 64;

/// The few tables of a store that have more keys than this have most of its keys. Their filters and footers would take
/// most of its memory, so they get larger blocks, and a filter that stays in the file. It has fewer bits, since the
/// builder holds it.
pub(super) const LARGE_TABLE_KEYS: u64 = 4 << 20;
const LARGE_BLOCK_FACTOR: usize = 4;

/// With these bits for each key, 1 % of other keys pass the filter of an ordinary table, and 10 % that of a large one.
const KEY_BITS: u64 = 11;
const LARGE_TABLE_KEY_BITS: u64 = 6;

#[derive(Debug)]
pub(super) struct TableBuilder {
    pub(super) name: TableName,
    writer: SegmentWriter,
    block: Vec<u8>,
    /// What the footer has of the first key of `block`.
    first_key: Vec<u8>,
    /// Where the last change begins in `block`.
    last_at: usize,
    /// The last key of the block before.
    former_key: Vec<u8>,
    footer_builder: FooterBuilder,
    blocks_end: u64,
    blocks: u64,
    /// The hash over the blocks.
    hash: u64,
    filter: TableFilter,
    /// True if the table is one of the [large ones](LARGE_TABLE_KEYS) of a store.
    is_large: bool,
    count: u64,
    pub(super) options: Options,
    /// The number of values so far, less the number of deletions.
    tally: i64,
    /// That number at the beginning of each block; empty unless the options ask for it.
    tallies: Vec<i64>,
}

impl TableBuilder {
    /// Creates the file of a table with at most `keys` keys.
    pub(super) fn create(dir: &TableDir, keys: u64) -> Result<Self, SegmentError> {
        let (name, writer) = loop {
            let name = dir.next_name();
            // File and number are new, so no stale frame can pass the checksum.
            let head = Head { kind: FileKind::Index, first: name.0, salt: name.0, note: 0 };
            let path = dir.path(name);
            match SegmentWriter::create(&*dir.files, &path, head, HEADER_BYTES) {
                // Another index in the directory has taken the number.
                Err(error) if error.is_taken() => {}
                made => break (name, made?),
            }
        };
        let mut options = dir.options;
        let is_large = !options.is_portable && keys > LARGE_TABLE_KEYS;
        let filter = if options.is_portable {
            TableFilter::spread(keys)
        } else if is_large {
            options.block_bytes *= LARGE_BLOCK_FACTOR;
            // The filter fills its last page too.
            let bits = (keys * LARGE_TABLE_KEY_BITS).next_multiple_of(8 * FILTER_PAGE_BYTES as u64);
            TableFilter::split(bits)
        } else {
            TableFilter::split(keys * KEY_BITS)
        };
        Ok(Self {
            name,
            blocks_end: writer.end(),
            writer,
            block: Vec::new(),
            first_key: Vec::new(),
            last_at: 0,
            former_key: Vec::new(),
            footer_builder: FooterBuilder::default(),
            blocks: 0,
            hash: 0,
            filter,
            is_large,
            count: 0,
            options,
            tally: 0,
            tallies: Vec::new(),
        })
    }

    /// Adds a change. Its key is greater than the one before.
    pub(super) fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        // A large value gets a block of its own, so that no read of its neighbours pays for it.
        let is_large = value.is_some_and(|value| value.len() > self.options.block_bytes);
        if is_large && !self.options.is_portable && !self.block.is_empty() {
            self.end_block();
        }
        if self.block.is_empty() {
            self.begin_block(key);
        }
        self.last_at = self.block.len();
        block::put(&mut self.block, key, value);
        self.filter.put(bloom_filter::hash(key));
        self.count += 1;
        self.tally += if value.is_some() { 1 } else { -1 };
        if self.block.len() >= self.options.block_bytes {
            self.end_block();
        }
    }

    fn begin_block(&mut self, key: &[u8]) {
        self.first_key.clear();
        self.first_key.extend_from_slice(key);
        if !self.options.is_portable && self.blocks > 0 {
            let pairs = key.iter().zip(&self.former_key);
            self.first_key.truncate(pairs.take_while(|(one, other)| one == other).count() + 1);
        }
        if self.options.has_tallies {
            self.tallies.push(self.tally);
        }
    }

    fn end_block(&mut self) {
        let last = block::change_at(&self.block, self.last_at).expect("a change was put there");
        last.key(&self.block).clone_into(&mut self.former_key);
        let at = self.writer.push(BLOCK, self.blocks, &[&self.block]);
        self.footer_builder.push(at, &self.first_key);
        self.hash = extend_hash(self.hash, &self.block);
        self.blocks_end = at + frame_bytes(self.block.len());
        self.blocks += 1;
        self.block.clear();
    }

    /// True if enough is buffered in memory to be written and synced.
    pub(super) fn is_sync_due(&self) -> bool {
        self.blocks_end - self.writer.end() >= SYNC_BYTES
    }

    /// Writes and syncs the finished blocks.
    pub(super) async fn sync(&mut self) -> Result<(), SegmentError> {
        self.writer.commit().await
    }

    /// Writes the end of the table, which is durable on return, though its directory entry is not.
    /// If the table is empty, removes the file and returns none.
    pub(super) async fn finish(
        mut self,
        dir: &TableDir,
    ) -> Result<Option<Arc<Table>>, SegmentError> {
        if self.count == 0 {
            self.discard(dir);
            return Ok(None);
        }
        let table = self.write_end().await.inspect_err(|_| self.discard(dir))?;
        Ok(Some(Arc::new(table)))
    }

    async fn write_end(&mut self) -> Result<Table, SegmentError> {
        if !self.block.is_empty() {
            self.end_block();
        }
        self.writer.write()?;
        let filter_bytes = self.filter.as_bytes().len() as u64;
        let filter = self.write_filter().await?;
        let mut tallies = std::mem::take(&mut self.tallies);
        tallies.shrink_to_fit();
        if self.options.has_tallies {
            let encoded: Vec<u8> = tallies.iter().flat_map(|tally| tally.to_le_bytes()).collect();
            self.writer.push(TALLIES, 0, &[&encoded]);
        }
        let lines = std::mem::take(&mut self.footer_builder);
        let footer = lines.footer(self.count, self.blocks_end, filter_bytes, self.hash);
        let (head, rest) = footer.encode();
        let footer_at = self.writer.push(FOOTER, 0, &[&head, rest]);
        self.writer.push(TRAILER, 0, &[&footer_at.to_le_bytes()]);
        self.writer.seal();
        self.writer.commit().await?;
        let reader = self.writer.reader().clone();
        let bytes = self.writer.end();
        Ok(Table {
            name: self.name,
            reader,
            bytes,
            footer,
            filter,
            tallies,
            is_corrupt: false.into(),
            searches: 0.into(),
        })
    }

    async fn write_filter(&mut self) -> Result<StoredFilter, SegmentError> {
        let filter = std::mem::replace(&mut self.filter, TableFilter::spread(0));
        let payload_bytes = if self.is_large { FILTER_PAGE_BYTES } else { FILTER_PART_BYTES };
        let mut pages = Vec::new();
        for part in filter.as_bytes().chunks(FILTER_PART_BYTES) {
            for payload in part.chunks(payload_bytes) {
                let at = self.writer.push(filter.kind(), pages.len() as u64, &[payload]);
                pages.push(at);
            }
            self.writer.commit().await?;
        }
        if self.is_large {
            return Ok(StoredFilter::InFile { bytes: filter.as_bytes().len(), pages });
        }
        Ok(StoredFilter::InMemory(filter))
    }

    pub(super) fn discard(&self, dir: &TableDir) {
        // On an error the file remains, until unreferenced tables are removed.
        let _ = dir.files.remove(&dir.path(self.name));
    }
}
