//! Verifies a table from another node while it is received.

use super::TableFingerprint;
use super::table::{BLOCK, Table};
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{SegmentError, SegmentReader};

/// The verified part of a table that is being received.
#[derive(Debug)]
pub(crate) struct TableCheck {
    expected: TableFingerprint,
    blocks: u64,
    hash: u64,
    /// The end of the last verified frame.
    verified: u64,
}

impl TableCheck {
    pub(crate) fn new(expected: TableFingerprint) -> Self {
        Self { expected, blocks: 0, hash: 0, verified: 0 }
    }

    /// A fresh check with the same expectations.
    pub(crate) fn restarted(&self) -> Self {
        Self::new(self.expected)
    }

    /// The end of the last verified frame.
    pub(crate) fn verified(&self) -> u64 {
        self.verified
    }

    /// Verifies the frames received since the last call, with `has` bytes received in total.
    ///
    /// # Errors
    /// When they differ from what is expected. A corrupt frame counts as incomplete until the whole
    /// file was received.
    pub(crate) fn advance(&mut self, reader: &SegmentReader, has: u64) -> Result<(), SegmentError> {
        let mut scan = reader.scan_received(self.verified, has);
        while let Some(frame) = scan.next()? {
            if frame.kind == BLOCK {
                if frame.position != self.blocks {
                    return Err(reader.corrupt(frame.at, "unexpected block"));
                }
                self.hash = extend_hash(self.hash, &frame.payload);
                self.blocks += 1;
            }
            self.verified = scan.at();
        }
        self.verified = scan.at();
        if has < self.expected.length {
            return Ok(());
        }
        if self.verified < has {
            return Err(scan.missing());
        }
        // The table gets its local name when the snapshot is installed.
        let TableFingerprint { length, hash, .. } = Table::of(reader.clone())?.fingerprint();
        let is_it = (length, hash) == (self.expected.length, self.expected.hash);
        if is_it && hash == self.hash {
            Ok(())
        } else {
            Err(reader.corrupt(has, "it is not the expected table"))
        }
    }
}
