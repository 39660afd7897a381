use std::sync::atomic::{AtomicBool, AtomicU64};

use bytes::{Buf, Bytes};

use super::footer::Footer;
use super::table_dir::TableDir;
use super::table_filter::{FILTER_PAGE_BYTES, StoredFilter, TableFilter};
use super::{TableFingerprint, TableName, block};
use crate::storage::segment::{
    FileKind, FrameKind, Scan, SegmentError, SegmentReader, frame_bytes,
};

/// A frame with a block; its position is the block's number.
pub(super) const BLOCK: FrameKind = FrameKind::OWNER;

/// A frame with a part of the filter; its position is the part's number.
pub(super) const FILTER: FrameKind = FrameKind(FrameKind::OWNER.0 + 1);

pub(super) const FOOTER: FrameKind = FrameKind(FrameKind::OWNER.0 + 2);

/// The frame with the position of the footer, followed only by the seal.
pub(super) const TRAILER: FrameKind = FrameKind(FrameKind::OWNER.0 + 3);

/// The frame between the filter and the footer that has the tallies, each 64-bit little-endian. The tables of the
/// journal lack it.
pub(super) const TALLIES: FrameKind = FrameKind(FrameKind::OWNER.0 + 4);

/// As [`FILTER`], for a [split](TableFilter::Split) filter. The tables of the journal have none.
pub(super) const SPLIT_FILTER: FrameKind = FrameKind(FrameKind::OWNER.0 + 5);

pub(super) const FILTER_PART_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Table {
    pub(super) name: TableName,
    pub(super) reader: SegmentReader,
    /// The size of the file.
    pub(super) bytes: u64,
    pub(super) footer: Footer,
    pub(super) filter: StoredFilter,
    /// For each block, the number of values before it, less the number of deletions. Empty in the tables of the journal.
    pub(super) tallies: Vec<i64>,
    /// Set once a part of the file was found corrupt or missing.
    pub(super) is_corrupt: AtomicBool,
    /// How often a range was searched in it. That may make [a merge](super::searched) due.
    pub(super) searches: AtomicU64,
}

impl Table {
    /// Opens the table called `name`.
    ///
    /// # Errors
    /// When it cannot be read, or its header, footer or filter is corrupt.
    pub(super) fn open(dir: &TableDir, name: TableName) -> Result<Self, SegmentError> {
        let path = dir.path(name);
        let table = Self::of(SegmentReader::open(&*dir.files, &path, FileKind::Index)?)?;
        if table.name != name {
            let what = "its header names another table";
            return Err(SegmentError::Foreign { path, what });
        }
        if dir.options.has_tallies && table.tallies.len() != table.footer.blocks {
            return Err(SegmentError::Foreign { path, what: "it lacks its tallies" });
        }
        Ok(table)
    }

    /// Opens a table under any name.
    pub(super) fn of(reader: SegmentReader) -> Result<Self, SegmentError> {
        let name = TableName(reader.head().first);
        let bytes = reader.len()?;
        let trailer = frame_bytes(8);
        let seal = frame_bytes(0);
        let at = bytes.checked_sub(trailer + seal).filter(|at| *at >= reader.start());
        let at = at.ok_or_else(|| reader.corrupt(bytes, "the file is incomplete"))?;
        let mut trailer = reader.read_within(at, trailer as usize)?;
        let footer_at = trailer.payload.try_get_u64_le().ok();
        let footer_at = footer_at.filter(|footer_at| trailer.kind == TRAILER && *footer_at < at);
        let footer_at = footer_at.ok_or_else(|| reader.corrupt(at, "invalid trailer"))?;
        let found = reader.read_within(footer_at, (at - footer_at) as usize)?;
        let footer = (found.kind == FOOTER).then(|| Footer::decode(found.payload)).flatten();
        let footer = footer.filter(|footer| footer.blocks_end <= footer_at);
        let footer = footer.ok_or_else(|| reader.corrupt(footer_at, "invalid footer"))?;
        let mut scan = reader.scan_between(footer.blocks_end, footer_at);
        let filter = filter(&reader, &footer, &mut scan)?;
        let tallies = tallies(&mut scan)?;
        Ok(Self {
            name,
            reader,
            bytes,
            footer,
            filter,
            tallies,
            is_corrupt: AtomicBool::new(false),
            searches: AtomicU64::new(0),
        })
    }

    /// Identifies the table for other nodes.
    pub(super) fn fingerprint(&self) -> TableFingerprint {
        TableFingerprint { name: self.name, length: self.bytes, hash: self.footer.hash }
    }

    /// The only block that may have `key`, whose hash for the filter is `hash`; none if the table lacks that key.
    ///
    /// A filter in the file is not read for a block that `is_in_memory`, since that block tells sooner.
    pub(super) fn block_for(
        &self,
        key: &[u8],
        hash: u64,
        is_in_memory: impl FnOnce(usize) -> bool,
    ) -> Option<usize> {
        let passes_filter = || self.filter.may_contain(hash, &self.reader);
        match self.filter {
            StoredFilter::InMemory(_) if !passes_filter() => None,
            StoredFilter::InMemory(_) => self.footer.block_with(key),
            StoredFilter::InFile { .. } => {
                let number = self.footer.block_with(key)?;
                (is_in_memory(number) || passes_filter()).then_some(number)
            }
        }
    }

    /// Looks up `key`: not in this table, deleted, or its value.
    pub(super) fn get(&self, key: &[u8], hash: u64) -> Result<Option<Option<Bytes>>, SegmentError> {
        let Some(number) = self.block_for(key, hash, |_| false) else { return Ok(None) };
        let block = self.block(number)?;
        let found = block::find(&block, key).map_err(|()| self.invalid(number))?;
        // Copied, so that a small value does not keep its whole block in memory.
        Ok(found.map(|value| value.map(Bytes::copy_from_slice)))
    }

    pub(super) fn block(&self, number: usize) -> Result<Bytes, SegmentError> {
        let (at, end) = self.footer.block_range(number);
        let frame = self.reader.read_within(at, (end - at) as usize)?;
        if frame.kind != BLOCK || frame.position != number as u64 {
            return Err(self.reader.corrupt(at, "unexpected block"));
        }
        Ok(frame.payload)
    }

    /// The error of a block that cannot be decoded.
    pub(super) fn invalid(&self, block: usize) -> SegmentError {
        self.reader.corrupt(self.footer.block_range(block).0, "invalid block")
    }
}

fn filter(
    reader: &SegmentReader,
    footer: &Footer,
    scan: &mut Scan,
) -> Result<StoredFilter, SegmentError> {
    let length = footer.filter_bytes.min(reader.len()?) as usize;
    let mut bytes = Vec::new();
    let mut pages = Vec::new();
    let mut kind = FILTER;
    let mut read = 0;
    while read < footer.filter_bytes {
        let frame = scan.expect_next()?;
        kind = frame.kind;
        if kind != FILTER && kind != SPLIT_FILTER {
            return Err(reader.corrupt(frame.at, "a part of the filter is missing"));
        }
        read += frame.payload.len() as u64;
        let is_page = kind == SPLIT_FILTER && frame.payload.len() == FILTER_PAGE_BYTES;
        if is_page && bytes.is_empty() && length > FILTER_PART_BYTES {
            pages.push(frame.at);
        } else {
            bytes.reserve_exact(length.saturating_sub(bytes.len()));
            bytes.extend_from_slice(&frame.payload);
        }
    }
    let filter = if bytes.len() as u64 == footer.filter_bytes {
        TableFilter::from_bytes(kind, bytes).map(StoredFilter::InMemory)
    } else if (pages.len() * FILTER_PAGE_BYTES) as u64 == footer.filter_bytes {
        Some(StoredFilter::InFile { bytes: length, pages })
    } else {
        None
    };
    filter.ok_or_else(|| reader.corrupt(footer.blocks_end, "the filter has a wrong size"))
}

/// Reads the tallies, if they follow.
fn tallies(scan: &mut Scan) -> Result<Vec<i64>, SegmentError> {
    let Some(frame) = scan.next()?.filter(|frame| frame.kind == TALLIES) else {
        return Ok(Vec::new());
    };
    let (numbers, _) = frame.payload.as_chunks();
    Ok(numbers.iter().map(|number| i64::from_le_bytes(*number)).collect())
}
