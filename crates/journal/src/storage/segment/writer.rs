//! Appends frames to a segment, and syncs them. [`recycling`] reuses the file of an old segment.

mod recycling;

use std::path::Path;
use std::sync::Arc;

use catga_host::{Files, Open};

use super::frame::{ALIGN, FRAME_BYTES, PAGE_BYTES, frame_end, padding_end, put};
use super::head::HEAD_BYTES;
use super::{AtPath, FrameKind, Head, SegmentError, SegmentReader, is_zeroed};

const BATCH_BYTES: usize = FRAME_BYTES + 8;

/// Reserved for the format's own frames: the seal, and either the last mark or the note of the next
/// file.
const RESERVED: u64 = (BATCH_BYTES + FRAME_BYTES) as u64;

/// Appends frames to a file, in batches.
///
/// [`push`](Self::push) adds a frame to the batch, [`write`](Self::write) writes the batch with a
/// single call, and [`sync`](Self::sync) makes it durable.
#[derive(Debug)]
pub struct SegmentWriter {
    reader: SegmentReader,
    /// The start of the next batch.
    end: u64,
    /// The synced length of the file.
    synced: u64,
    /// The synced length that the newest frame states.
    marked: u64,
    /// The allocated size, which frames do not exceed.
    capacity: u64,
    /// The pending batch, with its first frame.
    batch: Vec<u8>,
    /// The data written since the last sync. It ends at `end`.
    unsynced: Vec<u8>,
    /// The end of the range after the last frame that this process has zeroed.
    zeroed_to: u64,
    /// True if the last sync failed, so that the data written since the last successful sync may be lost.
    is_in_doubt: bool,
    /// True if batches are [padded](Self::padded).
    is_padded: bool,
    /// True if zeros were written ahead of the frames since the last sync.
    has_unsynced_zeros: bool,
    /// In a recycled file: old frames may remain after both this position and `end`.
    erased_to: Option<u64>,
}

impl SegmentWriter {
    /// Creates a file with `capacity` allocated bytes. Neither the file nor its name is durable
    /// yet.
    ///
    /// # Errors
    /// On an I/O error. A file for which there was no space is removed.
    pub fn create(
        files: &dyn Files,
        path: &Path,
        head: Head,
        capacity: u64,
    ) -> Result<Self, SegmentError> {
        let file = files.open(path, Open::Create).at(path)?;
        let reserved = if capacity > HEAD_BYTES as u64 { file.allocate(capacity) } else { Ok(()) };
        let made = reserved.and_then(|()| file.write_at(&head.encode(), 0));
        if let Err(error) = made {
            // Frees the allocated space. The first error is returned.
            let _ = files.remove(path);
            return Err(error).at(path);
        }
        let reader = SegmentReader::new(file, Arc::new(path.to_owned()), head);
        Ok(Self::new(reader, HEAD_BYTES as u64, 0, capacity))
    }

    /// Continues to write a file after its last valid frame, which ends at `end`. The bytes after
    /// `end` must be zero, or never be read.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn resume(
        files: &dyn Files,
        reader: &SegmentReader,
        end: u64,
    ) -> Result<Self, SegmentError> {
        let file = files.open(reader.path(), Open::Write).at(reader.path())?;
        let capacity = file.len().at(reader.path())?.max(end);
        let reader = SegmentReader::new(file, Arc::clone(&reader.path), reader.head);
        Ok(Self::new(reader, end, 0, capacity))
    }

    fn new(reader: SegmentReader, end: u64, synced: u64, capacity: u64) -> Self {
        Self {
            reader,
            end,
            synced,
            marked: synced,
            capacity,
            batch: Vec::new(),
            unsynced: Vec::new(),
            zeroed_to: 0,
            is_in_doubt: false,
            is_padded: false,
            has_unsynced_zeros: false,
            erased_to: None,
        }
    }

    /// Follows each batch with zeros to the end of its page, and keeps the rest of the file out of the page cache.
    ///
    /// Linux caches what it has read ahead in folios of up to 2 MiB, and each sync of a small batch then handles its
    /// whole folio. A page that is not cached is read from the disk first, unless a write fills it.
    #[must_use]
    pub fn padded(self) -> Self {
        self.drop_cache_ahead();
        Self { is_padded: true, ..self }
    }

    fn drop_cache_ahead(&self) {
        self.reader.file.drop_cache(self.end.next_multiple_of(PAGE_BYTES));
    }

    /// The number of zeros after a batch that ends at `end`.
    fn padding(&self, end: u64) -> usize {
        if !self.is_padded {
            return 0;
        }
        let bytes = padding_end(end).min(self.capacity).saturating_sub(end);
        usize::try_from(bytes).unwrap_or_default()
    }

    /// A reader of the same file.
    pub fn reader(&self) -> &SegmentReader {
        &self.reader
    }

    /// The end of the written data.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// True if a frame with a payload of `len` bytes fits into the file, after the pending batch.
    pub fn has_room(&self, len: usize) -> bool {
        let batch = if self.batch.is_empty() { BATCH_BYTES } else { self.batch.len() };
        frame_end(self.end + batch as u64, len) + RESERVED <= self.capacity
    }

    /// True if the pending batch is empty.
    pub fn is_empty(&self) -> bool {
        self.batch.is_empty()
    }

    /// Adds a frame to the batch. The payload is the concatenation of `parts`. Returns the frame's
    /// position in the file.
    pub fn push(&mut self, kind: FrameKind, position: u64, parts: &[&[u8]]) -> u64 {
        if self.batch.is_empty() {
            self.put(FrameKind::BATCH, 0, &[&self.synced.to_le_bytes()]);
        }
        let at = self.end + self.batch.len() as u64;
        self.put(kind, position, parts);
        at
    }

    fn put(&mut self, kind: FrameKind, position: u64, parts: &[&[u8]]) {
        let at = self.end + self.batch.len() as u64;
        put(&mut self.batch, self.reader.head.salt, at, kind, position, parts);
    }

    /// Writes the batch. It is readable from then on.
    ///
    /// # Errors
    /// On an I/O error. The batch is kept, and may be written again at the same position.
    pub fn write(&mut self) -> Result<(), SegmentError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let padding = self.padding(self.end + self.batch.len() as u64);
        write_padded(&self.reader, &mut self.batch, padding, self.end)?;
        self.marked = self.synced;
        self.end += self.batch.len() as u64;
        if self.unsynced.is_empty() {
            std::mem::swap(&mut self.unsynced, &mut self.batch)
        } else {
            self.unsynced.append(&mut self.batch)
        }
        Ok(())
    }

    /// Writes up to `bytes` zeros after the last frame, unless the next frame begins within earlier zeros. The caller
    /// syncs the file. Later syncs of these blocks then change no metadata. A recycled file needs none.
    ///
    /// # Errors
    /// As [`sync`](Self::sync): NFS may report here that it could not store the last batch, and reports that once.
    pub fn zero_ahead(&mut self, bytes: u64) -> Result<(), SegmentError> {
        let upto = ((self.end + bytes) / PAGE_BYTES * PAGE_BYTES).min(self.capacity);
        if self.erased_to.is_some() || self.end < self.zeroed_to || upto <= self.end {
            return Ok(());
        }
        self.zeroed_to = upto;
        self.write_zeros(self.end, upto)
    }

    fn write_zeros(&mut self, start: u64, upto: u64) -> Result<(), SegmentError> {
        static ZEROS: [u8; 64 << 10] = [0; _];
        self.has_unsynced_zeros = true;
        for at in (start..upto).step_by(ZEROS.len()) {
            let len = usize::try_from(upto - at).unwrap_or(usize::MAX).min(ZEROS.len());
            let written = self.reader.file.write_at(&ZEROS[..len], at);
            self.is_in_doubt |= written.is_err();
            written.at(&self.reader.path)?;
        }
        Ok(())
    }

    /// Writes the data from `start` to the end again. The caller syncs the file.
    ///
    /// After a failed sync, the page cache may report unwritten data as clean. Only data that is
    /// written again is synced reliably.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn write_again(&mut self, start: u64) -> Result<(), SegmentError> {
        const PIECE: u64 = 256 << 10;
        let mut at = start;
        while at < self.end {
            let len = (self.end - at).min(PIECE);
            let mut piece = vec![0; usize::try_from(len).unwrap_or_default()];
            self.reader.fill(&mut piece, at)?;
            self.reader.file.write_at(&piece, at).at(&self.reader.path)?;
            at += len;
        }
        Ok(())
    }

    /// Syncs the written data.
    ///
    /// # Errors
    /// On an I/O error. The durable length of the file is then unknown, and it must not be written
    /// to any more. Only after a [temporary](SegmentError::is_temporary) error this may be called
    /// again: it then writes all unsynced data again, from memory. A mere second sync would report
    /// success, since Linux marks pages as clean that it could not write (Rebello et al., *Can
    /// Applications Recover from fsync Failures?*, USENIX ATC 2020).
    pub async fn sync(&mut self) -> Result<(), SegmentError> {
        if self.is_in_doubt {
            let start = self.end - self.unsynced.len() as u64;
            let padding = self.padding(self.end);
            write_padded(&self.reader, &mut self.unsynced, padding, start)?;
        }
        let synced = self.reader.file.sync().await;
        self.is_in_doubt = synced.is_err();
        synced.at(&self.reader.path)?;
        self.synced = self.end;
        self.unsynced.clear();
        // Frees the memory of an unusually large batch.
        self.unsynced.shrink_to(1 << 20);
        if std::mem::take(&mut self.has_unsynced_zeros) {
            self.drop_cache_ahead();
        }
        Ok(())
    }

    /// Writes and syncs the batch.
    ///
    /// # Errors
    /// As [`write`](Self::write) and [`sync`](Self::sync). After a temporary error it may be called
    /// again.
    pub async fn commit(&mut self) -> Result<(), SegmentError> {
        self.write()?;
        self.sync().await
    }

    /// Records the synced length in the file, unless a frame states it already. From then on,
    /// invalid data below it counts as corrupt. Durable with the next sync.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn mark(&mut self) -> Result<(), SegmentError> {
        if self.marked >= self.synced || !self.batch.is_empty() || !self.has_room(0) {
            return Ok(());
        }
        self.put(FrameKind::MARK, 0, &[&self.synced.to_le_bytes()]);
        self.write()
    }

    /// Adds the seal to the batch: the file gets no more frames.
    pub fn seal(&mut self) {
        self.seal_noted(0);
    }

    /// As [`seal`](Self::seal), with a [note](SegmentReader::seal_note) that the file's owner defines.
    pub(crate) fn seal_noted(&mut self, note: u64) {
        self.put(FrameKind::SEAL, note, &[]);
    }

    /// Notes after the seal that the next file of the series exists durably. If that file is
    /// missing later, it was lost.
    pub fn note_next(&mut self) {
        self.put(FrameKind::NEXT, 0, &[]);
    }

    /// Truncates the file after its last frame, and frees the allocated space. The caller syncs the
    /// file.
    pub(crate) fn truncate(&mut self) -> Result<(), SegmentError> {
        self.reader.file.set_len(self.end).at(&self.reader.path)?;
        self.capacity = self.end;
        Ok(())
    }

    /// Zeroes the file after its last frame, so that parts of old frames cannot become part of a new batch. The caller
    /// syncs the file. If that fails because the disk is full, this may be called again.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn cut(&mut self) -> Result<(), SegmentError> {
        const PIECE: usize = 64 << 10;
        let file = &self.reader.file;
        let len = file.len().at(&self.reader.path)?;
        let mut piece = vec![0; PIECE];
        let mut at = self.end;
        while at < len {
            let bytes = usize::try_from(len - at).unwrap_or(PIECE).min(PIECE);
            file.read_at(&mut piece[..bytes], at).at(&self.reader.path)?;
            // Data that was zeroed before may be zero in the page cache only.
            if at < self.zeroed_to || !is_zeroed(&piece[..bytes]) {
                piece.fill(0);
                self.zeroed_to = self.zeroed_to.max(at + bytes as u64);
                file.write_at(&piece[..bytes], at).at(&self.reader.path)?;
            }
            at += bytes as u64;
        }
        debug_assert!(self.end.is_multiple_of(ALIGN), "frames end at multiples of the alignment");
        Ok(())
    }
}

/// Writes `bytes` and then `padding` zeros at `at`, with a single call. Leaves `bytes` as they were.
fn write_padded(
    reader: &SegmentReader,
    bytes: &mut Vec<u8>,
    padding: usize,
    at: u64,
) -> Result<(), SegmentError> {
    let len = bytes.len();
    bytes.resize(len + padding, 0);
    let written = reader.file.write_at(bytes, at);
    bytes.truncate(len);
    written.at(&reader.path)
}
