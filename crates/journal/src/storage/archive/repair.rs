//! Repairs corrupt segments with another node's copy, which has the same records.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use catga_core::Offset;
use catga_host::Open;

use super::{Archive, CorruptSegments, SegmentName};
use crate::storage::segment::{SegmentError, frame_bytes};
use crate::{HistoryPart, HistorySegment};

impl Archive {
    /// Where corrupt segments are reported; none if repair is not enabled.
    pub(crate) fn corrupt_segments(&self) -> Option<&Arc<CorruptSegments>> {
        self.dir.options.corrupt_segments.as_ref()
    }

    /// True if the tail is corrupt: it cannot be appended to until it is repaired.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.tail.is_corrupt()
    }

    /// Verifies the first segment that begins after the offset `after`, and reports it if it is
    /// corrupt. Returns its first offset; none if there is no such segment.
    pub(crate) fn scrub(&self, after: u64) -> Option<u64> {
        let next = self.sealed.partition_point(|sealed| sealed.first <= after);
        let Some(sealed) = self.sealed.get(next) else {
            let first = Some(self.tail.first).filter(|first| *first > after)?;
            // The iterator reports a corrupt segment.
            self.records_after(Offset(first - 1)).for_each(drop);
            return Some(first);
        };
        let read = self.dir.open(sealed.name()).and_then(|reader| sealed.read_through(&reader));
        if let Err(error) = read {
            self.dir.report_if_corrupt(sealed.first, &error);
        }
        Some(sealed.first)
    }

    /// The expected contents of the segment with the first offset `first`.
    pub(crate) fn segment(&self, first: u64) -> Option<HistorySegment> {
        let sealed = self.sealed.binary_search_by_key(&first, |sealed| sealed.first);
        if let Ok(index) = sealed {
            let sealed = self.sealed[index];
            return Some(HistorySegment {
                first,
                last: sealed.last,
                hash: sealed.hash,
                is_sealed: true,
            });
        }
        let tail = self.tail.state();
        (tail.first == first && tail.end > 0).then_some(HistorySegment {
            first,
            last: tail.last,
            hash: tail.hash,
            is_sealed: false,
        })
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
        let io = |error| SegmentError::io(&path, error);
        let file = self.dir.files.open(&path, Open::Read).map_err(io)?;
        let rest = usize::try_from(length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut part = BytesMut::zeroed(bytes.min(rest));
        file.read_at(&mut part, offset).map_err(io)?;
        Ok(Some(HistoryPart { length, bytes: part.freeze() }))
    }

    /// The size of this node's file up to the last record of `wanted`, if it has these records.
    fn length_of(&self, wanted: &HistorySegment) -> Result<Option<u64>, SegmentError> {
        let HistorySegment { first, last, hash, is_sealed } = *wanted;
        let index = self.sealed.binary_search_by_key(&first, |sealed| sealed.first).ok();
        let sealed = index.map(|index| self.sealed[index]);
        if is_sealed {
            let same = sealed.filter(|own| (own.last, own.hash) == (last, hash));
            return Ok(same.map(|own| own.length));
        }
        // The other node's tail segment may have grown here, and may have been sealed since.
        let at = match sealed {
            Some(sealed) if sealed.generation == 0 && (first..=sealed.last).contains(&last) => {
                let reader = self.dir.sealed(sealed.name())?;
                Some(sealed.locate(&self.dir, &reader, last)?.0)
            }
            None if self.tail.first == first => self.tail.locate(last).map(|(at, _)| at),
            _ => None,
        };
        let Some(at) = at else { return Ok(None) };
        let record: Bytes = self.read(Offset(last))?;
        Ok(Some(at + frame_bytes(record.len())))
    }

    /// Reopens the archive after the segment with the first offset `first` was replaced.
    pub(crate) fn reopen_repaired(&self, first: u64) -> Result<Self, SegmentError> {
        if let Some(corrupt_segments) = self.corrupt_segments() {
            corrupt_segments.mark_repaired(first);
        }
        let dir = &self.dir;
        let (files, path) = (Arc::clone(&dir.files), dir.path.clone());
        Self::open(files, path, dir.options.clone(), &self.manifest())
    }
}
