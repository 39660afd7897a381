//! Replaces a sealed segment by a later generation, whose records are smaller.
//!
//! Each generation is a file of its own. So the former one stays valid for the checkpoints and readers that reference
//! it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use catga_core::Offset;

use super::tail::TailSegment;
use super::{Archive, RECORD, SealedSegment, SegmentName, append};
use crate::storage::segment::{AtPath, SYNC_BYTES, SegmentError, unfinished};

/// A durable file with a later generation of a segment, under a temporary name.
#[derive(Debug)]
pub(crate) struct RewrittenSegment {
    pub(crate) sealed: SealedSegment,
    path: PathBuf,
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
        records: impl Iterator<Item = Result<Bytes, SegmentError>>,
    ) -> Result<RewrittenSegment, SegmentError> {
        let (files, own) = (&*self.dir.files, self.dir.path(name));
        let path = unfinished(files, &own).at(&own)?;
        let written = async {
            let (mut writer, mut written) = (None, TailSegment::new(name.first));
            for record in records {
                let record = record?;
                let writer = match &mut writer {
                    Some(writer) => writer,
                    None => writer.insert(append::create(files, &path, name.first, &record)?),
                };
                let at = writer.push(RECORD, written.last() + 1, &[&record]);
                written.push(at, &record);
                if at - writer.end() >= SYNC_BYTES {
                    writer.commit().await?;
                }
            }
            let writer = writer.ok_or_else(|| self.dir.foreign("a segment has no records"))?;
            append::seal(writer, &written).await
        };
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

    /// Renames the file durably to its final name, and returns the archive with the new generation. No other segment
    /// may be installed or removed meanwhile.
    pub(crate) async fn install(&self, rewritten: &RewrittenSegment) -> Result<Self, SegmentError> {
        let (dir, RewrittenSegment { sealed, path }) = (&self.dir, rewritten);
        dir.files.rename(path, &dir.path(sealed.name())).at(path)?;
        dir.files.sync_dir(&dir.path).await.at(&dir.path)?;
        // Any reported corruption was in the replaced file.
        self.corrupt_segments().mark_repaired(sealed.first);
        Ok(self.with_generation(*sealed))
    }

    /// Removes a file that was not installed.
    pub(crate) fn discard(&self, rewritten: &RewrittenSegment) {
        // If the removal fails, the next startup removes the file.
        let _ = self.dir.files.remove(&rewritten.path);
    }

    /// The archive with `sealed` in place of the segment that has the same offsets.
    pub(crate) fn with_generation(&self, sealed: SealedSegment) -> Self {
        let mut archive = self.clone();
        if let Some(index) = self.sealed_index_of(sealed.first) {
            Arc::make_mut(&mut archive.sealed)[index] = sealed;
        }
        archive
    }

    /// The files with other generations of its sealed segments.
    pub(crate) fn other_generations(&self) -> io::Result<Vec<SegmentName>> {
        let mut names = self.dir.segments()?;
        names.retain(|name| {
            self.sealed_from(name.first).is_some_and(|own| own.generation != name.generation)
        });
        Ok(names)
    }

    /// Removes one of the [other generations](Self::other_generations).
    pub(crate) fn remove_generation(&self, name: SegmentName) -> io::Result<()> {
        self.dir.remove(name)
    }
}
