//! The locations of records in their segment.
//!
//! A frame has the locations of [`LOCATIONS_PER_FRAME`] records, fewer in the last one, and an
//! upper bound for the end of the last record. All numbers are 32-bit little-endian, in units of
//! the frame alignment. The frames are contiguous, so the frame of any record is found by its
//! index. All records of a block have the location of the block.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::storage::segment::frame_bytes;

/// The records per frame: few enough that reading a frame is cheap.
pub(super) const LOCATIONS_PER_FRAME: u64 = 512;

/// The frame alignment, in which locations are counted.
const UNIT: u64 = 8;

/// The locations per chunk, which is the unit of copy on write.
const CHUNK: usize = 4096;

/// The locations of the records of the tail segment. Clones are cheap and share their chunks.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordLocations {
    chunks: Vec<Arc<Vec<u32>>>,
    len: u64,
}

impl RecordLocations {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn push(&mut self, at: u64) {
        if self.len.is_multiple_of(CHUNK as u64) {
            self.chunks.push(Arc::new(Vec::new()));
        }
        let last = self.chunks.last_mut();
        let last = last.expect("a chunk was pushed when the last one was full");
        Arc::make_mut(last).push(unit(at));
        self.len += 1;
    }

    pub(super) fn get(&self, index: u64) -> Option<u64> {
        let index = usize::try_from(index).ok()?;
        let location = self.chunks.get(index / CHUNK)?.get(index % CHUNK)?;
        Some(u64::from(*location) * UNIT)
    }

    /// The start of the first frame after that of the record at `index`; none if that is the last.
    pub(super) fn next_frame(&self, index: u64) -> Option<u64> {
        let at = self.get(index)?;
        (index + 1..self.len).filter_map(|later| self.get(later)).find(|next| *next != at)
    }

    /// Encodes all frames of locations, in order. The last record ends at `end`.
    pub(super) fn frames(&self, end: u64) -> impl Iterator<Item = Vec<u8>> + '_ {
        let starts = (0..self.len).step_by(LOCATIONS_PER_FRAME as usize);
        starts.map(move |start| {
            let mut payload = Vec::new();
            let last = (start + LOCATIONS_PER_FRAME).min(self.len) - 1;
            for at in (start..=last).filter_map(|index| self.get(index)) {
                payload.put_u32_le(unit(at));
            }
            payload.put_u32_le(unit(self.next_frame(last).unwrap_or(end)));
            payload
        })
    }
}

fn unit(at: u64) -> u32 {
    u32::try_from(at / UNIT).expect("a segment is smaller than 32 GiB")
}

/// The size of a frame with the locations of `count` records.
pub(super) fn locations_frame_bytes(count: u64) -> u64 {
    frame_bytes((count as usize + 1) * 4)
}

/// The size of all frames with the locations of `count` records.
pub(super) fn all_locations_bytes(count: u64) -> u64 {
    let rest = count % LOCATIONS_PER_FRAME;
    let rest = if rest == 0 { 0 } else { locations_frame_bytes(rest) };
    count / LOCATIONS_PER_FRAME * locations_frame_bytes(LOCATIONS_PER_FRAME) + rest
}

/// The start of a record's frame and an upper bound for its end, by its index in a frame of locations. None
/// if the payload is invalid.
pub(super) fn location_in(payload: &Bytes, index: u64) -> Option<(u64, u64)> {
    let at = usize::try_from(index).ok()?.checked_mul(4)?;
    let mut rest = payload.get(at..)?;
    let mut locations = std::iter::from_fn(|| rest.try_get_u32_le().ok());
    let start = locations.next()?;
    let end = locations.find(|next| *next != start)?;
    (start < end).then_some((u64::from(start) * UNIT, u64::from(end) * UNIT))
}
