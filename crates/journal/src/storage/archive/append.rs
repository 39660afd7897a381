use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catga_core::payload_hash;
use catga_host::Files;

use super::locations::LOCATIONS_PER_FRAME;
use super::sealed::SealedSegment;
use super::segment_dir::SegmentName;
use super::tail::TailSegment;
use super::{Archive, LOCATIONS, RECORD};
use crate::storage::segment::{AtPath, FileKind, Head, SYNC_BYTES, SegmentError, SegmentWriter};

/// The smallest size that can be allocated for a new file.
const HEADER_BYTES: u64 = 64;

impl Archive {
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
        let mut appender = Appender { archive: self.clone(), writer: None, created: Vec::new() };
        if let Err(error) = appender.run(records).await {
            appender.free_space(self);
            return Err(error);
        }
        Ok(appender.archive)
    }
}

struct Appender {
    archive: Archive,
    /// The writer of the tail segment, once a record was appended to it.
    writer: Option<SegmentWriter>,
    created: Vec<SegmentName>,
}

impl Appender {
    async fn run(
        &mut self,
        records: impl Iterator<Item = Result<Bytes, SegmentError>>,
    ) -> Result<(), SegmentError> {
        for record in records {
            let record = record?;
            let mut writer = match self.writer.take() {
                Some(writer) => writer,
                None => self.open(&record)?,
            };
            let tail = &mut self.archive.tail;
            let at = writer.push(RECORD, tail.last() + 1, &[&record]);
            tail.push(at, &record);
            if tail.record_bytes >= self.archive.dir.options.segment_bytes {
                self.seal(writer).await?;
                continue;
            }
            if at - writer.end() >= SYNC_BYTES {
                writer.commit().await?;
            }
            self.writer = Some(writer);
        }
        if let Some(mut writer) = self.writer.take() {
            writer.commit().await?;
        }
        if !self.created.is_empty() {
            let dir = &self.archive.dir;
            dir.files.sync_dir(&dir.path).await.at(&dir.path)?;
        }
        Ok(())
    }

    /// Opens the writer of the tail segment, to which `record` is appended next.
    fn open(&mut self, record: &Bytes) -> Result<SegmentWriter, SegmentError> {
        let Archive { dir, tail, .. } = &mut self.archive;
        if let Some(reader) = &tail.reader {
            let mut writer = SegmentWriter::resume(&*dir.files, reader, tail.end)?;
            if reader.len()? > tail.end {
                writer.truncate()?;
            }
            return Ok(writer);
        }
        let path = dir.path(tail.name());
        // A failed attempt may have left a file.
        dir.remove(tail.name()).at(&path)?;
        let writer = create(&*dir.files, &path, tail.first, record)?;
        self.created.push(tail.name());
        tail.reader = Some(writer.reader().clone());
        Ok(writer)
    }

    /// Seals the tail segment. The next record goes into a new one.
    async fn seal(&mut self, writer: SegmentWriter) -> Result<(), SegmentError> {
        let sealed = seal(writer, &self.archive.tail).await?;
        Arc::make_mut(&mut self.archive.sealed).push(sealed);
        self.archive.tail = TailSegment::new(sealed.last + 1);
        Ok(())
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

/// Creates the file of a segment that begins with `record`, at the offset `first`.
pub(super) fn create(
    files: &dyn Files,
    path: &Path,
    first: u64,
    record: &[u8],
) -> Result<SegmentWriter, SegmentError> {
    // Derived from the first record, so that the frames of another history do not pass the
    // checksum.
    let head = Head { kind: FileKind::History, first, salt: payload_hash(record), note: 0 };
    // No space is reserved: a write that finds the disk full is retried as a whole.
    SegmentWriter::create(files, path, head, HEADER_BYTES)
}

/// Ends the file of `records` with their locations and the seal, and syncs it.
pub(super) async fn seal(
    mut writer: SegmentWriter,
    records: &TailSegment,
) -> Result<SealedSegment, SegmentError> {
    writer.write()?;
    let mut first = records.first;
    for payload in records.locations.frames(records.end) {
        writer.push(LOCATIONS, first, &[&payload]);
        first += LOCATIONS_PER_FRAME;
    }
    writer.seal();
    writer.commit().await?;
    let (first, last, hash) = (records.first, records.last(), records.hash);
    Ok(SealedSegment { first, last, length: writer.end(), hash, generation: 0 })
}
