//! The archive: one record per effect, by offset. A [rewrite] removes forgotten events from the records.
//!
//! Records are stored in segment files. A segment is sealed when its records reach a fixed size, so all nodes have the
//! same segments. A sealed segment ends with the [locations] of its records. The locations for the tail segment, which
//! still grows, are in memory. So memory grows with the number of segments and not with that of records.
//!
//! A frame has one record, or a compressed [block] of them. Nodes may frame the same records differently: the size and
//! the hash of a segment count only the records.
//!
//! An archive is an immutable value: appending returns a new one, and the old one stays readable.
//! The checkpoint that holds its [manifest] decides which one is current.

mod append;
mod backward_reader;
mod block;
mod compress;
mod corrupt_segments;
mod locations;
mod manifest;
mod record_writer;
mod records;
mod repair;
mod rewrite;
mod sealed;
pub(crate) mod segment_check;
mod segment_dir;
mod segment_verifier;
mod tail;
pub(crate) mod verify;

#[cfg(test)]
mod tests;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::Files;
use catga_vocabulary::{Offset, payload_hash};

use self::records::RecordIter;
use self::segment_dir::SegmentDir;
use self::tail::TailSegment;
use crate::storage::segment::{FrameKind, SegmentError};

pub(crate) use self::backward_reader::BackwardReader;
pub(crate) use self::corrupt_segments::CorruptSegments;
pub(crate) use self::manifest::{ArchiveManifest, TailState};
#[cfg(test)]
pub(crate) use self::record_writer::WRITES_PLAIN;
pub(crate) use self::records::{continues_tail, read_segment};
pub(crate) use self::rewrite::RewrittenSegment;
pub(crate) use self::sealed::SealedSegment;
pub(crate) use self::segment_dir::SegmentName;

/// A frame with one record; its position is the record's offset.
const RECORD: FrameKind = FrameKind::OWNER;

/// A frame with the locations of some records; its position is the offset of the first.
const LOCATIONS: FrameKind = FrameKind(FrameKind::OWNER.0 + 1);

/// A frame with a [block] of records.
const BLOCK: FrameKind = FrameKind(FrameKind::OWNER.0 + 2);

#[derive(Clone, Debug)]
pub(crate) struct ArchiveOptions {
    /// A segment is sealed once its records would have this size in frames of their own. The same on all nodes.
    pub(crate) segment_bytes: u64,
    /// Where corrupt segments are reported.
    pub(crate) corrupt_segments: Arc<CorruptSegments>,
    /// True if other nodes repair them. Otherwise a corrupt segment makes opening the archive fail.
    pub(crate) is_repaired: bool,
}

impl Default for ArchiveOptions {
    fn default() -> Self {
        // Few files for a large history, and a tail that a start reads quickly.
        Self { segment_bytes: 64 << 20, corrupt_segments: Arc::default(), is_repaired: false }
    }
}

/// All records up to some offset.
#[derive(Clone, Debug)]
pub(crate) struct Archive {
    dir: Arc<SegmentDir>,
    /// Oldest first, gap-free from offset 1.
    sealed: Arc<Vec<SealedSegment>>,
    /// Continues after the sealed segments.
    tail: TailSegment,
}

impl Archive {
    pub(crate) fn empty(files: Arc<dyn Files>, dir: PathBuf, options: ArchiveOptions) -> Self {
        let dir = Arc::new(SegmentDir::new(files, dir, options));
        Self { dir, sealed: Arc::default(), tail: TailSegment::new(1) }
    }

    /// Opens the archive of `manifest`. Checks the header and the length of each sealed segment,
    /// and reads the whole tail segment.
    ///
    /// # Errors
    /// When a segment is missing or corrupt, and repair is not enabled.
    pub(crate) fn open(
        files: Arc<dyn Files>,
        dir: PathBuf,
        options: ArchiveOptions,
        manifest: &Bytes,
    ) -> Result<Self, SegmentError> {
        let dir = Arc::new(SegmentDir::new(files, dir, options));
        let manifest = ArchiveManifest::decode(manifest.clone());
        let manifest = manifest.ok_or_else(|| dir.foreign("cannot decode its manifest"))?;
        let sealed = manifest.sealed.iter().map(|sealed| match sealed.check(&dir) {
            Err(error) if dir.report_if_corrupt(sealed.first, &error) => Ok(*sealed),
            checked => checked,
        });
        let sealed = sealed.collect::<Result<Vec<_>, _>>()?;
        let tail = match TailSegment::open(&dir, &manifest.tail) {
            Err(error) if dir.report_if_corrupt(manifest.tail.first, &error) => {
                TailSegment::corrupt(&manifest.tail)
            }
            opened => opened?,
        };
        Ok(Self { dir, sealed: Arc::new(sealed), tail })
    }

    /// The manifest to [`open`](Self::open) it again.
    pub(crate) fn manifest(&self) -> Bytes {
        self.segments().encode()
    }

    pub(crate) fn segments(&self) -> ArchiveManifest {
        ArchiveManifest { sealed: self.sealed.to_vec(), tail: self.tail.state() }
    }

    /// The offset of the last record; zero if it is empty.
    pub(crate) fn last(&self) -> Offset {
        Offset(self.tail.last())
    }

    /// Reads the record at `offset`.
    ///
    /// # Errors
    /// When it does not exist, is corrupt or cannot be read.
    pub(crate) fn read(&self, offset: Offset) -> Result<Bytes, SegmentError> {
        BackwardReader::new(self).read(offset)
    }

    /// Reads all records after `offset`, in order, with reads that grow.
    pub(crate) fn records_after(
        &self,
        offset: Offset,
    ) -> impl Iterator<Item = Result<(Offset, Bytes), SegmentError>> + use<> {
        RecordIter::new(self.clone(), offset.0 + 1)
    }

    /// Removes the segments that this archive does not have: they were appended but never became
    /// part of a checkpoint.
    pub(crate) fn remove_others(&self) -> io::Result<()> {
        for name in self.dir.segments()? {
            let is_sealed = self.sealed_with(name.first).is_some();
            if !is_sealed && (name != self.tail.name() || self.tail.end == 0) {
                self.dir.remove(name)?;
            }
        }
        Ok(())
    }

    /// The sealed segment with the record at `offset`.
    pub(crate) fn sealed_with(&self, offset: u64) -> Option<SealedSegment> {
        self.sealed_index_of(offset).map(|index| self.sealed[index])
    }

    /// The sealed segments with the records `first` to `last`; none unless all of these are sealed.
    pub(crate) fn sealed_between(&self, first: u64, last: u64) -> &[SealedSegment] {
        let indexes = self.sealed_index_of(first).zip(self.sealed_index_of(last));
        indexes.and_then(|(from, to)| self.sealed.get(from..=to)).unwrap_or_default()
    }

    /// A number that changes with each compaction of a segment that has a record from `first` to `last`. It is zero if
    /// none of these segments was compacted.
    pub(crate) fn compaction_stamp(&self, first: u64, last: u64) -> u64 {
        let later = &self.sealed[self.sealed.partition_point(|sealed| sealed.last < first)..];
        let segments = later.iter().take_while(|sealed| sealed.first <= last);
        // The greatest generation would not do: a node may carry out an earlier request after a later one.
        segments.filter(|sealed| sealed.generation > 0).fold(0, |stamp: u64, sealed| {
            payload_hash([stamp, sealed.generation].map(u64::to_le_bytes).as_flattened()).max(1)
        })
    }

    /// The sealed segment that begins at `first`.
    fn sealed_from(&self, first: u64) -> Option<SealedSegment> {
        self.sealed_with(first).filter(|sealed| sealed.first == first)
    }

    /// An estimate of the size of all records before their compression and compaction.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.sealed.len() as u64 * self.dir.options.segment_bytes + self.tail.record_bytes
    }

    /// The index of the sealed segment with the record; none if the record is not in one.
    fn sealed_index_of(&self, offset: u64) -> Option<usize> {
        let after = self.sealed.partition_point(|sealed| sealed.first <= offset);
        let index = after.checked_sub(1)?;
        (offset <= self.sealed[index].last).then_some(index)
    }
}
