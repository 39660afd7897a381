//! Compresses a sealed segment that was written without blocks, or in many small appends.
//!
//! The new file has the same records, and takes the name of the former one. So every checkpoint is valid with either
//! file, as it is with another node's copy, and the former one is gone at once.

use std::io::ErrorKind;

use super::{Archive, RewrittenSegment, SealedSegment};
use crate::storage::segment::{AtPath, SegmentError};

impl Archive {
    /// True if compressing `sealed` would gain little.
    pub(crate) fn is_compressed(&self, sealed: &SealedSegment) -> Result<bool, SegmentError> {
        let read = self.dir.open(sealed.name()).and_then(|reader| sealed.is_compressed(&reader));
        read.inspect_err(|error| _ = self.dir.report_if_corrupt(sealed.first, error))
    }

    /// Writes `sealed` in blocks, under a temporary name. Fails once `goes_on` is false.
    pub(crate) async fn compress(
        &self,
        sealed: &SealedSegment,
        goes_on: &(dyn Fn() -> bool + Sync),
    ) -> Result<RewrittenSegment, SegmentError> {
        let records = self.records_of(sealed).map(|next| {
            if goes_on() {
                Ok(next?.1)
            } else {
                Err(SegmentError::io(&self.dir.path, ErrorKind::Interrupted.into()))
            }
        });
        let rewritten = self.rewrite(sealed.name(), records).await?;
        if rewritten.sealed.hash == sealed.hash {
            return Ok(rewritten);
        }
        self.discard(&rewritten);
        let what = "the hash of its records differs from the checkpoint's";
        Err(SegmentError::damaged(&self.dir.path(sealed.name()), 0, what))
    }

    /// Puts the result of [`compress`](Self::compress) in the place of its source. A crash may undo that.
    pub(crate) fn exchange(&self, compressed: &RewrittenSegment) -> Result<Self, SegmentError> {
        let RewrittenSegment { sealed, path } = compressed;
        self.dir.files.rename(path, &self.dir.path(sealed.name())).at(path)?;
        self.dir.close(sealed.name());
        Ok(self.with_generation(*sealed))
    }
}
