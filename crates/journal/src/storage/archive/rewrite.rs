//! Replaces a sealed segment by a later generation, whose records are smaller.
//!
//! Each generation is a file of its own. So the former one stays valid for the checkpoints and readers that reference
//! it.
//!
//! A sealed segment that was written without blocks, or in many small appends, is compressed in the same way. But the
//! new file has the same records, and takes the name of the former one. So every checkpoint is valid with either file,
//! as it is with another node's copy, and the former one is gone at once.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::Offset;

use super::record_writer::RecordWriter;
use super::{Archive, SealedSegment, SegmentName};
use crate::storage::segment::{AtPath, SegmentError, unfinished};

/// A durable file with a later generation of a segment, under a temporary name.
#[derive(Debug)]
pub(crate) struct RewrittenSegment {
    pub(crate) sealed: SealedSegment,
    pub(super) path: PathBuf,
}

impl Archive {
    /// Reads the records of a sealed segment.
    pub(crate) fn records_of(
        &self,
        sealed: &SealedSegment,
    ) -> impl Iterator<Item = Result<(Offset, Bytes), SegmentError>> + use<> {
        let count = usize::try_from(sealed.count()).unwrap_or(usize::MAX);
        self.records_after(Offset(sealed.first - 1)).take(count)
    }

    /// Writes `records` as the segment `name`. This archive is unchanged.
    ///
    /// # Errors
    /// The first error in `records`, or an I/O error. The file is removed then.
    pub(crate) async fn rewrite(
        &self,
        name: SegmentName,
        mut records: impl Iterator<Item = Result<Bytes, SegmentError>> + Send,
    ) -> Result<RewrittenSegment, SegmentError> {
        let files = &*self.dir.files;
        let own = self.dir.path(name);
        let path = unfinished(files, &own).at(&own)?;
        let written = async { self.write(&path, name.first, &mut records).await?.seal().await };
        match written.await {
            Ok(sealed) => {
                let sealed = SealedSegment { generation: name.generation, ..sealed };
                Ok(RewrittenSegment { sealed, path })
            }
            Err(error) => {
                // Returns the original error. If the removal fails, the next startup removes the file.
                let _ = files.remove(&path);
                Err(error)
            }
        }
    }

    /// Creates a file at `path` with `records`, which begin at the offset `first`. The caller ends it.
    pub(super) async fn write(
        &self,
        path: &Path,
        first: u64,
        records: &mut (dyn Iterator<Item = Result<Bytes, SegmentError>> + Send),
    ) -> Result<RecordWriter, SegmentError> {
        let record =
            records.next().ok_or_else(|| self.dir.foreign("a segment has no records"))??;
        let mut writer = RecordWriter::create(&*self.dir.files, path, first, &record)?;
        writer.push(record).await?;
        for record in records {
            writer.push(record?).await?;
        }
        Ok(writer)
    }

    /// Renames the file durably to its final name, and returns the archive with the new generation. No other segment
    /// may be installed or removed meanwhile.
    pub(crate) async fn install(&self, rewritten: &RewrittenSegment) -> Result<Self, SegmentError> {
        let dir = &self.dir;
        let RewrittenSegment { sealed, path } = rewritten;
        dir.files.rename(path, &dir.path(sealed.name())).at(path)?;
        dir.files.sync_dir(&dir.path).await.at(&dir.path)?;
        // Any reported corruption was in the replaced files.
        for replaced in &self.sealed[self.covered_by(sealed)] {
            self.corrupt_segments().mark_repaired(replaced.first);
        }
        Ok(self.with_generation(*sealed))
    }

    /// Removes a file that was not installed.
    pub(crate) fn discard(&self, rewritten: &RewrittenSegment) {
        // If the removal fails, the next startup removes the file.
        let _ = self.dir.files.remove(&rewritten.path);
    }

    /// The archive with `sealed` in place of the segments that have its offsets.
    pub(crate) fn with_generation(&self, sealed: SealedSegment) -> Self {
        let mut archive = self.clone();
        let covered = self.covered_by(&sealed);
        if !covered.is_empty() {
            let before = &self.sealed[..covered.start];
            let after = &self.sealed[covered.end..];
            archive.sealed = Arc::new([before, &[sealed], after].concat());
        }
        archive
    }

    /// The indexes of the sealed segments that begin within `sealed`.
    fn covered_by(&self, sealed: &SealedSegment) -> Range<usize> {
        let start = self.sealed.partition_point(|own| own.first < sealed.first);
        start..self.sealed.partition_point(|own| own.first <= sealed.last)
    }

    /// The files with other generations of its sealed segments.
    pub(crate) fn other_generations(&self) -> io::Result<Vec<SegmentName>> {
        let mut names = self.dir.segments()?;
        names.retain(|name| self.sealed_with(name.first).is_some_and(|own| own.name() != *name));
        Ok(names)
    }

    /// Removes one of the [other generations](Self::other_generations).
    pub(crate) fn remove_generation(&self, name: SegmentName) -> io::Result<()> {
        self.dir.remove(name)
    }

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
