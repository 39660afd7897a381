use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use catga_host::{BoxFuture, File, Files, Open};
use crc32c::{crc32c_append, crc32c_combine};

use super::frame::{ALIGN, FRAME_BYTES, checksum, frame_end, put};
use super::head::HEAD_BYTES;
use super::{
    AtPath, FileKind, FrameKind, Head, PAYLOAD_MAX, SYNC_BYTES, SegmentError, remove_if_found,
};
use crate::observed::Threshold;

/// The kind of each frame of a payload but the last, so that a file which ends after one is known to be truncated.
pub(super) const CONTINUED: FrameKind = FrameKind(FrameKind::OWNER.0 + 1);

/// Writes a file with one payload, which need not fit into memory. It has no buffer.
///
/// Up to [`PAYLOAD_MAX`] bytes are one frame, which [`read_whole`](super::read_whole) can read. The file is removed if
/// this is dropped before its [`rename`](Self::rename).
pub struct PayloadWriter {
    files: Arc<dyn Files>,
    file: Arc<dyn File>,
    path: PathBuf,
    full: Vec<Part>,
    last: Part,
    frame_max: usize,
    /// The bytes since the last sync; none if only the end is synced.
    unsynced: Option<u64>,
    /// A sync that has not returned at once, as in a simulation.
    syncing: Option<BoxFuture<'static, io::Result<()>>>,
    /// The first failure, which an encoder may hide.
    error: Option<io::Error>,
    is_renamed: bool,
}

/// The part of the payload in the frame at `at`.
#[derive(Clone, Copy)]
struct Part {
    at: u64,
    len: usize,
    checksum: u32,
}

impl PayloadWriter {
    /// Begins a file at the temporary `path`, in place of what a former attempt has left there.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn create(files: Arc<dyn Files>, path: &Path) -> Result<Self, SegmentError> {
        remove_if_found(&*files, path).at(path)?;
        Ok(Self {
            file: files.open(path, Open::Create).at(path)?,
            files,
            path: path.to_owned(),
            full: Vec::new(),
            last: Part { at: HEAD_BYTES as u64, len: 0, checksum: 0 },
            frame_max: Threshold::Frame.or(PAYLOAD_MAX),
            unsynced: Some(0),
            syncing: None,
            error: None,
            is_renamed: false,
        })
    }

    /// Makes the frames smaller, for tests. Call it before the first one is full.
    #[doc(hidden)]
    pub fn limit_frames(&mut self, bytes: usize) {
        self.frame_max = bytes.clamp(self.last.len.max(1), PAYLOAD_MAX);
    }

    /// Leaves all syncs to [`finish`](Self::finish), for a caller that holds a lock while it writes.
    pub fn defer_syncs(&mut self) {
        self.unsynced = None;
    }

    /// The length of the payload so far.
    pub fn written(&self) -> usize {
        self.full.len() * self.frame_max + self.last.len
    }

    /// Writes the headers, with the position and the [note](Head::note), and syncs the file.
    ///
    /// # Errors
    /// On an I/O error, also that of an earlier write.
    pub async fn finish(
        &mut self,
        kind: FileKind,
        (first, note): (u64, u64),
    ) -> Result<(), SegmentError> {
        self.error.take().map_or(Ok(()), Err).at(&self.path)?;
        if let Some(syncing) = self.syncing.take() {
            syncing.await.at(&self.path)?;
        }
        let head =
            Head { kind, first, salt: first.rotate_left(32) ^ u64::from(self.last.checksum), note };
        self.file.write_at(&head.encode(), 0).at(&self.path)?;
        for part in &self.full {
            self.enclose(*part, CONTINUED, head).at(&self.path)?;
        }
        self.enclose(self.last, FrameKind::OWNER, head).at(&self.path)?;
        self.file.sync().await.at(&self.path)
    }

    /// Atomically replaces the file at `to` by the finished one. The name is durable on return.
    ///
    /// # Errors
    /// On an I/O error.
    pub async fn rename(mut self, to: &Path) -> Result<(), SegmentError> {
        self.files.rename(&self.path, to).at(to)?;
        self.is_renamed = true;
        self.files.sync_dir(to.parent().unwrap_or(Path::new(""))).await.at(to)
    }

    /// Writes the header and the padding of a frame.
    fn enclose(&self, part: Part, kind: FrameKind, head: Head) -> io::Result<()> {
        u32::try_from(part.at / ALIGN).map_err(|_| io::ErrorKind::FileTooLarge)?;
        // That of an empty frame, which then gets the length and the checksum.
        let mut header = Vec::new();
        put(&mut header, head.salt, part.at, kind, head.first, &[]);
        header[4..8].copy_from_slice(&(part.len as u32).to_le_bytes());
        let sum = crc32c_combine(checksum(head.salt, &header[4..]), part.checksum, part.len);
        header[..4].copy_from_slice(&sum.to_le_bytes());
        self.file.write_at(&header, part.at)?;
        match frame_end(part.at, part.len) - part.end() {
            0 => Ok(()),
            padding => self.file.write_at(&[0; ALIGN as usize][..padding as usize], part.end()),
        }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.last.len == self.frame_max && !bytes.is_empty() {
            self.full.push(self.last);
            self.last = Part { at: frame_end(self.last.at, self.last.len), len: 0, checksum: 0 };
        }
        let len = bytes.len().min(self.frame_max - self.last.len).min(SYNC_BYTES as usize);
        self.file.write_at(&bytes[..len], self.last.end())?;
        self.last.len += len;
        self.last.checksum = crc32c_append(self.last.checksum, &bytes[..len]);
        self.unsynced = self.unsynced.map(|unsynced| unsynced + len as u64);
        if self.unsynced >= Some(SYNC_BYTES) && self.syncing.is_none() {
            self.begin_sync()?;
        }
        Ok(len)
    }

    /// An encoder cannot await, but the sync of a real file blocks in its first poll.
    fn begin_sync(&mut self) -> io::Result<()> {
        self.unsynced = Some(0);
        let file = Arc::clone(&self.file);
        let mut sync: BoxFuture<'static, _> = Box::pin(async move { file.sync().await });
        match sync.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(synced) => synced?,
            Poll::Pending => self.syncing = Some(sync),
        }
        Ok(())
    }
}

impl Part {
    fn end(self) -> u64 {
        self.at + (FRAME_BYTES + self.len) as u64
    }
}

impl Write for PayloadWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes)
            .map_err(|error| io::Error::other(self.error.get_or_insert(error).to_string()))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for PayloadWriter {
    fn drop(&mut self) {
        if !self.is_renamed {
            // Otherwise the next attempt removes it.
            let _ = self.files.remove(&self.path);
        }
    }
}

catga_host::debug_fields!(PayloadWriter { path, .. });
