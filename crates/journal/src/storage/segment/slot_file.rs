use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{Files, Open};

use super::frame::{FRAME_BYTES, put};
use super::{AtPath, FileKind, Frame, FrameKind, Head, SegmentError, SegmentReader};

/// Each slot and the header have a disk block of their own, so that a write interrupted by a power
/// failure corrupts no other.
const SLOT_BYTES: u64 = 4096;

const SLOTS: [u64; 2] = [SLOT_BYTES, 2 * SLOT_BYTES];

/// The maximum size of a record.
const RECORD_MAX: usize = SLOT_BYTES as usize - FRAME_BYTES;

/// A small record that changes often: it is overwritten in place, and synced only occasionally.
///
/// The file has two slots. The slot with the last synced record is not overwritten before the other
/// one is synced. So the record survives a power failure as of the last sync or later, and a crash
/// of the process as of the last write.
#[derive(Debug)]
pub struct SlotFile {
    reader: SegmentReader,
    /// The sequence number of the newest record.
    number: u64,
    /// The slot of the newest valid record.
    newest: usize,
    /// The slot of the last synced record.
    synced: usize,
}

impl SlotFile {
    /// Creates a file with `record` at `path`, atomically replacing any former file. The file and
    /// its name are durable on return.
    ///
    /// # Errors
    /// On an I/O error. The former file is unchanged.
    ///
    /// # Panics
    /// When the record exceeds the size of a slot.
    pub async fn create(
        files: &dyn Files,
        path: &Path,
        kind: FileKind,
        record: &[u8],
    ) -> Result<Self, SegmentError> {
        let new = super::single_frame::unfinished(files, path).at(path)?;
        let salt = catga_vocabulary::payload_hash(record);
        let head = Head { kind, first: 0, salt, note: 0 };
        let file = files.open(&new, Open::Create).at(path)?;
        let reader = SegmentReader::new(Arc::clone(&file), Arc::new(path.to_owned()), head);
        let mut slots = Self { reader, number: 0, newest: 1, synced: 1 };
        let written = async {
            file.allocate(SLOTS[1] + SLOT_BYTES).at(path)?;
            file.write_at(&head.encode(), 0).at(path)?;
            slots.write(record)?;
            slots.sync().await
        };
        if let Err(error) = written.await {
            let _ = files.remove(&new);
            return Err(error);
        }
        files.rename(&new, path).at(path)?;
        files.sync_dir(path.parent().unwrap_or(Path::new(""))).await.at(path)?;
        Ok(slots)
    }

    /// Opens the file at `path` and returns its newest record, which is then durable; none if the
    /// file does not exist.
    ///
    /// # Errors
    /// When the file cannot be read or synced, is corrupt, or is of another kind.
    pub async fn open(
        files: &dyn Files,
        path: &Path,
        kind: FileKind,
    ) -> Result<Option<(Self, Bytes)>, SegmentError> {
        let file = match files.open(path, Open::Write) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(SegmentError::io(path, error)),
        };
        let reader = SegmentReader::of(file, path, kind)?;
        let (slot, frame) = newest(&reader)?;
        let mut slots = Self { reader, number: frame.position, newest: slot, synced: 1 - slot };
        // The process that wrote the record may have crashed before a sync.
        slots.sync().await?;
        Ok(Some((slots, frame.payload)))
    }

    /// Reads the newest record of the file at `path`, without changes to the file; none if it does
    /// not exist.
    ///
    /// # Errors
    /// When the file cannot be read, is corrupt, or is of another kind.
    pub fn read(
        files: &dyn Files,
        path: &Path,
        kind: FileKind,
    ) -> Result<Option<Bytes>, SegmentError> {
        match SegmentReader::open(files, path, kind) {
            Ok(reader) => Ok(Some(newest(&reader)?.1.payload)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes a new record. It survives a crash of the process, and a power failure once it is
    /// synced.
    ///
    /// # Errors
    /// On an I/O error. The last synced record stays intact.
    ///
    /// # Panics
    /// When the record exceeds the size of a slot.
    pub fn write(&mut self, record: &[u8]) -> Result<(), SegmentError> {
        assert!(record.len() <= RECORD_MAX, "a record of {} bytes exceeds the slot", record.len());
        let slot = 1 - self.synced;
        let at = SLOTS[slot];
        let number = self.number + 1;
        let mut frame = Vec::with_capacity(FRAME_BYTES + record.len());
        put(&mut frame, self.reader.head.salt, at, FrameKind::OWNER, number, &[record]);
        // A failed write may leave a partial record.
        self.newest = self.synced;
        self.reader.file.write_at(&frame, at).at(&self.reader.path)?;
        self.number = number;
        self.newest = slot;
        Ok(())
    }

    /// Syncs the newest record.
    ///
    /// # Errors
    /// On an I/O error. The last synced record stays intact. A newer one must be written again.
    pub async fn sync(&mut self) -> Result<(), SegmentError> {
        // After a failed sync, the page cache may report unwritten data as clean.
        let newest = std::mem::replace(&mut self.newest, self.synced);
        self.reader.file.sync().await.at(&self.reader.path)?;
        self.newest = newest;
        self.synced = newest;
        Ok(())
    }
}

/// The newest valid record, and its slot.
fn newest(reader: &SegmentReader) -> Result<(usize, Frame), SegmentError> {
    match SLOTS.map(|at| reader.read(at)) {
        // The slot may have the newest record.
        [Err(error), _] | [_, Err(error)] if !error.is_corruption() => Err(error),
        [Ok(first), Ok(second)] if first.position > second.position => Ok((0, first)),
        [_, Ok(second)] => Ok((1, second)),
        [Ok(first), Err(_)] => Ok((0, first)),
        // A power failure corrupts at most one of them.
        [Err(error), Err(_)] => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use catga_host::Disk;

    use super::*;

    fn read(path: &Path) -> Result<Option<Bytes>, SegmentError> {
        SlotFile::read(&Disk, path, FileKind::Cursor)
    }

    #[tokio::test]
    async fn newest_record_is_read_without_a_sync() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.cursor");
        let open = async || SlotFile::open(&Disk, &path, FileKind::Cursor).await;
        assert!(open().await.expect("readable").is_none() && read(&path).expect("none").is_none());
        let mut file =
            SlotFile::create(&Disk, &path, FileKind::Cursor, b"0").await.expect("created");
        for number in 1..20_u8 {
            file.write(&[number]).expect("written");
            assert_eq!(read(&path).expect("readable").expect("there"), [number][..]);
            if number % 3 == 0 {
                file.sync().await.expect("synced");
            }
            if number % 7 == 0 {
                let (again, record) = open().await.expect("readable").expect("there");
                assert_eq!(record, [number][..]);
                file = again;
            }
        }
        SlotFile::create(&Disk, &path, FileKind::Cursor, b"anew").await.expect("replaced");
        assert_eq!(read(&path).expect("readable").expect("there"), b"anew"[..]);
    }

    #[tokio::test]
    async fn older_record_is_read_if_the_newest_is_corrupt() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.cursor");
        let mut file =
            SlotFile::create(&Disk, &path, FileKind::Cursor, b"first").await.expect("created");
        file.write(b"second").expect("written");
        let flip = |slot: usize| {
            let mut bytes = std::fs::read(&path).expect("there");
            bytes[SLOTS[slot] as usize + FRAME_BYTES] ^= 1;
            std::fs::write(&path, bytes).expect("written");
        };
        flip(1);
        assert_eq!(read(&path).expect("readable").expect("there"), b"first"[..]);
        flip(0);
        let corrupt = read(&path).expect_err("nothing is left");
        assert!(matches!(corrupt, SegmentError::Damaged { .. }), "{corrupt}");
    }
}
