//! Repairs corrupt segments with another node's copy, which has the same records.

use std::sync::Arc;

use bytes::BytesMut;
use catga_host::Open;
use catga_vocabulary::Offset;

use super::tail::TailSegment;
use super::{Archive, ArchiveManifest, CorruptSegments, SealedSegment, SegmentName, TailState};
use crate::storage::segment::{AtPath, SegmentError};
use crate::{HistoryPart, HistorySegment};

impl Archive {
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
