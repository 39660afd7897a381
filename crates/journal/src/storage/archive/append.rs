use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::Offset;

use super::Archive;
use super::record_writer::RecordWriter;
use super::segment_dir::SegmentName;
use super::tail::TailSegment;
use crate::storage::segment::{AtPath, SegmentError, SegmentWriter, unfinished};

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
