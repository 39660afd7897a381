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

mod backward_reader;
mod block;
mod corrupt_segments;
mod locations;
mod manifest;
mod record_writer;
mod records;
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

use bytes::{Bytes, BytesMut};
use catga_host::{Files, Open};
use catga_vocabulary::{Offset, payload_hash};

use self::record_writer::RecordWriter;
use self::records::RecordIter;
use self::segment_dir::SegmentDir;
use self::tail::TailSegment;
use super::segment::{AtPath, FrameKind, SegmentError, SegmentWriter, unfinished};
use crate::{HistoryPart, HistorySegment};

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

    /// Appends records. They are durable on return.
    ///
    /// # Errors
    /// The first error in `records`, or an I/O error, such as a full disk. This archive is then
    /// unchanged, as after a cancellation, and may be appended to again.
    pub(crate) async fn append(
        &self,
        records: impl Iterator<Item = Result<Bytes, SegmentError>>,
    ) -> Result<Self, SegmentError> {
        self.tail.check(&self.dir)?;
        let mut before = self.clone();
        if self.ends_within_block() {
            before.tail = Box::pin(self.rewrite_tail()).await?;
        }
        let mut appender = Appender { archive: before.clone(), created: Vec::new() };
        if let Err(error) = appender.run(records).await {
            appender.free_space(&before);
            return Err(error);
        }
        Ok(appender.archive)
    }

    /// True if the last frame also has later records. The next [`append`](Self::append) removes them.
    pub(crate) fn ends_within_block(&self) -> bool {
        self.tail.ends_within_block
    }

    /// Replaces the file of the tail by one that ends with its last record, since a block cannot be truncated.
    async fn rewrite_tail(&self) -> Result<TailSegment, SegmentError> {
        let files = &*self.dir.files;
        let own = self.dir.path(self.tail.name());
        let path = unfinished(files, &own).at(&own)?;
        let mut records = self.records_after(Offset(self.tail.first - 1)).map(|next| Ok(next?.1));
        let written = async {
            let tail = self.write(&path, self.tail.first, &mut records).await?.pause().await?;
            files.rename(&path, &own).at(&path).map(|()| tail)
        };
        // If the removal fails, the next attempt removes the file.
        let mut tail = written.await.inspect_err(|_| _ = files.remove(&path))?;
        files.sync_dir(&self.dir.path).await.at(&self.dir.path)?;
        tail.reader = Some(self.dir.open(tail.name())?);
        Ok(tail)
    }

    /// Where corrupt segments are reported.
    pub(crate) fn corrupt_segments(&self) -> &CorruptSegments {
        &self.dir.options.corrupt_segments
    }

    /// True if other nodes repair corrupt segments.
    pub(crate) fn is_repaired(&self) -> bool {
        self.dir.options.is_repaired
    }

    /// True if the tail is corrupt: it cannot be appended to until it is repaired.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.tail.is_corrupt()
    }

    /// True if an append has failed with `error` because records of the tail are lost, and another node will supply
    /// them. The tail is then reported.
    pub(crate) fn report_lost_tail(&self, error: &SegmentError) -> bool {
        let is_of_tail = self.tail.end > 0 && error.path() == self.dir.path(self.tail.name());
        // EIO may also come from a sync, which must stop the node. A read that gets EIO has reported the tail already.
        let is_lost = error.is_corruption() || self.is_tail_reported();
        is_of_tail && is_lost && self.dir.report_if_corrupt(self.tail.first, error)
    }

    /// True while the tail awaits its repair.
    pub(crate) fn is_tail_reported(&self) -> bool {
        self.corrupt_segments().segments().contains(&self.tail.first)
    }

    /// Verifies the first segment that begins after the offset `after`, and reports it if it is
    /// corrupt. Returns its first offset; none if there is no such segment.
    pub(crate) fn scrub(&self, after: u64) -> Option<u64> {
        let first = self.first_after(after)?;
        if let Err(error) = self.read_segment(first) {
            self.dir.report_if_corrupt(first, &error);
        }
        Some(first)
    }

    /// The first offset of the first segment that begins after the offset `after`.
    pub(crate) fn first_after(&self, after: u64) -> Option<u64> {
        let next = self.sealed.partition_point(|sealed| sealed.first <= after);
        let first = self.sealed.get(next).map_or(self.tail.first, |sealed| sealed.first);
        (first > after).then_some(first)
    }

    /// Reads and verifies all of the segment with the first offset `first`.
    pub(crate) fn read_segment(&self, first: u64) -> Result<(), SegmentError> {
        if let Some(sealed) = self.sealed_with(first) {
            return sealed.read_through(&self.dir.open(sealed.name())?);
        }
        self.records_after(Offset(first - 1)).try_for_each(|record| record.map(drop))?;
        // That has read the open file. The next start needs the one that has its name.
        let by_name = || TailSegment::open(&self.dir, &self.tail.state()).map(drop);
        // A failed append may shorten the file during the read.
        by_name().or_else(|_| by_name())
    }

    /// Withdraws the report of a segment that is intact. An operator may have replaced its file.
    pub(crate) fn mark_intact(&self, first: u64) {
        self.dir.close(self.name_of(first));
        self.corrupt_segments().mark_repaired(first);
    }

    /// The expected contents of the segment with the first offset `first`.
    pub(crate) fn segment(&self, first: u64) -> Option<HistorySegment> {
        if let Some(SealedSegment { last, hash, .. }) = self.sealed_from(first) {
            return Some(HistorySegment { first, last, hash, is_sealed: true });
        }
        let TailState { last, hash, end, .. } = self.tail.state();
        let tail = HistorySegment { first, last, hash, is_sealed: false };
        (self.tail.first == first && end > 0).then_some(tail)
    }

    /// The file of the segment with the first offset `first`.
    pub(crate) fn name_of(&self, first: u64) -> SegmentName {
        self.sealed_with(first).map_or(SegmentName::original(first), |sealed| sealed.name())
    }

    /// Reads at most `bytes` bytes, from `offset` on, of a file with the records of `wanted`; none
    /// if this archive does not have them.
    pub(crate) fn read_part(
        &self,
        wanted: &HistorySegment,
        offset: u64,
        bytes: usize,
    ) -> Result<Option<HistoryPart>, SegmentError> {
        let Some(length) = self.length_of(wanted)? else { return Ok(None) };
        let path = self.dir.path(self.name_of(wanted.first));
        let rest = usize::try_from(length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut part = BytesMut::zeroed(bytes.min(rest));
        let file = self.dir.files.open(&path, Open::Read);
        let read = file.and_then(|file| file.read_at(&mut part, offset)).at(&path);
        read.inspect_err(|error| _ = self.dir.report_if_corrupt(wanted.first, error))?;
        Ok(Some(HistoryPart { length, bytes: part.freeze() }))
    }

    /// The size of this node's file up to the frame with the last record of `wanted`, if it has these records.
    fn length_of(&self, wanted: &HistorySegment) -> Result<Option<u64>, SegmentError> {
        let HistorySegment { first, last, hash, is_sealed } = *wanted;
        let sealed = self.sealed_from(first);
        if is_sealed {
            let same = sealed.filter(|own| (own.last, own.hash) == (last, hash));
            return Ok(same.map(|own| own.length));
        }
        // The other node's tail segment may have grown here, and may have been sealed since.
        let frame = match (sealed, self.tail.locate(last)) {
            (Some(sealed), _)
                if sealed.generation == 0 && (first..=sealed.last).contains(&last) =>
            {
                sealed.open(&self.dir).and_then(|(sealed, reader)| {
                    reader.read(sealed.locate(&self.dir, &reader, last)?.0)
                })
            }
            (None, Some((at, _))) if self.tail.first == first => {
                self.tail.reader(&self.dir)?.read(at)
            }
            _ => return Ok(None),
        };
        let frame = frame.inspect_err(|error| _ = self.dir.report_if_corrupt(first, error))?;
        Ok(Some(frame.end()))
    }

    /// Gives an `older` manifest of this history the lengths that its files have now.
    pub(crate) fn measure(&self, older: &mut ArchiveManifest) -> Result<(), SegmentError> {
        let TailState { first, last, hash, end } = older.tail;
        let present = self.length_of(&HistorySegment { first, last, hash, is_sealed: false })?;
        older.update_lengths(&self.segments());
        older.tail = TailState { first, last, hash, end: present.unwrap_or(end) };
        Ok(())
    }

    /// Reopens the archive after the segment with the first offset `first` was replaced.
    pub(crate) fn reopen_repaired(&self, first: u64) -> Result<Self, SegmentError> {
        self.corrupt_segments().mark_repaired(first);
        let dir = &self.dir;
        let files = Arc::clone(&dir.files);
        let path = dir.path.clone();
        Self::open(files, path, dir.options.clone(), &self.manifest())
    }
}

struct Appender {
    archive: Archive,
    created: Vec<SegmentName>,
}

impl Appender {
    async fn run(
        &mut self,
        records: impl Iterator<Item = Result<Bytes, SegmentError>>,
    ) -> Result<(), SegmentError> {
        // The writer of the tail segment, once a record was appended to it.
        let mut open: Option<RecordWriter> = None;
        let segment_bytes = self.archive.dir.options.segment_bytes;
        for record in records {
            let record = record?;
            let writer = match &mut open {
                Some(writer) => writer,
                None => open.insert(self.open(&record)?),
            };
            writer.push(record).await?;
            if let Some(full) = open.take_if(|writer| writer.record_bytes() >= segment_bytes) {
                let sealed = full.seal().await?;
                Arc::make_mut(&mut self.archive.sealed).push(sealed);
                self.archive.tail = TailSegment::new(sealed.last + 1);
            }
        }
        if let Some(writer) = open {
            self.archive.tail = writer.pause().await?;
        }
        if !self.created.is_empty() {
            let dir = &self.archive.dir;
            dir.files.sync_dir(&dir.path).await.at(&dir.path)?;
        }
        Ok(())
    }

    /// Opens the writer of the tail segment, to which `record` is appended next.
    fn open(&mut self, record: &Bytes) -> Result<RecordWriter, SegmentError> {
        let Archive { dir, tail, .. } = &self.archive;
        if let Some(reader) = &tail.reader {
            let mut writer = SegmentWriter::resume(&*dir.files, reader, tail.end)?;
            if reader.len()? > tail.end {
                writer.truncate()?;
            }
            return Ok(RecordWriter::after(tail.clone(), writer));
        }
        let path = dir.path(tail.name());
        // A failed attempt may have left a file.
        dir.remove(tail.name()).at(&path)?;
        let writer = RecordWriter::create(&*dir.files, &path, tail.first, record)?;
        self.created.push(tail.name());
        Ok(writer)
    }

    /// Frees the disk space of a failed attempt, which the log may need. Errors are ignored, since the next attempt
    /// cleans up too.
    fn free_space(self, before: &Archive) {
        let dir = &before.dir;
        for name in self.created {
            let _ = dir.remove(name);
        }
        if let Some(reader) = &before.tail.reader {
            let writer = SegmentWriter::resume(&*dir.files, reader, before.tail.end);
            let _ = writer.and_then(|mut writer| writer.truncate());
        }
    }
}
