//! Zeros ahead of the log, which make small syncs faster.
//!
//! Allocating a file only reserves its blocks. The first write to each block changes the metadata of the file, and on
//! ext4 its sync takes twice as long. So a small batch that reaches such a block also writes zeros to the next ones,
//! and one sync pays for many. Large batches get none: writing their bytes twice would cost more than it saves.
//!
//! Only new files get zeros: those of a young log, or of one that grows slowly. A busy log recycles its segments.

use catga_journal::segment::{SegmentError, SegmentWriter};

/// A write of zeros has at most this fraction of a segment, and this many bytes. It delays one sync.
const SEGMENT_FRACTION: u64 = 4;
const BYTES_MAX: u64 = 512 << 10;

/// Zeros are written if they serve at least this many batches of the present size.
const BATCHES_MIN: u64 = 4;

/// Zeros are written while the recent batches have at most this mean size. For larger ones, the zeros are more bytes
/// than the file system's journal writes for the metadata.
const MEAN_BATCH_BYTES_MAX: u64 = 8 << 10;

/// The weight of the earlier batches in that mean, where the newest has one.
const EARLIER_WEIGHT: u64 = 7;

/// Zeros begin when the process has written this much, or a quarter of a segment.
const BEGIN_BYTES: u64 = 16 << 10;

/// Decides how many zeros follow a batch. They never exceed what this process has written, so an idle node writes
/// none, however often it starts.
#[derive(Debug)]
pub(super) struct ZerosAhead {
    bytes_max: u64,
    written: u64,
    mean_batch_bytes: u64,
}

impl ZerosAhead {
    pub(super) fn new(segment_bytes: u64) -> Self {
        let bytes_max = (segment_bytes / SEGMENT_FRACTION).min(BYTES_MAX);
        Self { bytes_max, written: 0, mean_batch_bytes: 0 }
    }

    /// Called between the write and the sync of a batch of `batch_bytes`.
    pub(super) fn write(
        &mut self,
        segment: &mut SegmentWriter,
        batch_bytes: u64,
    ) -> Result<(), SegmentError> {
        self.written += batch_bytes;
        self.mean_batch_bytes =
            (self.mean_batch_bytes * EARLIER_WEIGHT + batch_bytes) / (EARLIER_WEIGHT + 1);
        if self.mean_batch_bytes > MEAN_BATCH_BYTES_MAX {
            return Ok(());
        }
        let bytes = self.written.min(self.bytes_max);
        if bytes >= BEGIN_BYTES.min(self.bytes_max) && bytes >= BATCHES_MIN * batch_bytes {
            segment.zero_ahead(bytes)?;
        }
        Ok(())
    }
}
