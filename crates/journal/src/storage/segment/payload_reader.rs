use std::collections::VecDeque;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

use catga_host::Files;
use crc32c::crc32c_append;

use super::frame::{FRAME_BYTES, FrameHead, checksum, frame_end};
use super::payload_writer::CONTINUED;
use super::{FileKind, Head, SegmentError, SegmentReader};
use crate::observed::Probe;

/// Reads the payload of a [`PayloadWriter`](super::PayloadWriter) or of [`write_whole`](super::write_whole) piece by
/// piece. It has no buffer.
///
/// A frame is verified at its end, so nothing that was read may be used before [`finish`](Self::finish) has succeeded.
#[derive(Debug)]
pub struct PayloadReader {
    file: SegmentReader,
    /// The frames that are not verified yet.
    parts: VecDeque<Part>,
    /// The first failure, which a decoder may hide.
    error: Option<SegmentError>,
}

#[derive(Debug)]
struct Part {
    at: u64,
    unread: Range<u64>,
    /// Of what was read so far.
    checksum: u32,
    expected: u32,
}

impl PayloadReader {
    /// Opens the file at `path`; none if it does not exist.
    ///
    /// # Errors
    /// When it cannot be read, is of another kind, or its frames do not fill it.
    pub fn open(
        files: &dyn Files,
        path: &Path,
        kind: FileKind,
    ) -> Result<Option<Self>, SegmentError> {
        let file = match SegmentReader::open(files, path, kind) {
            Err(error) if error.is_not_found() => return Ok(None),
            file => file?,
        };
        let mut parts = VecDeque::new();
        let mut at = file.start();
        loop {
            let mut header = [0; FRAME_BYTES];
            file.fill(&mut header, at)?;
            let frame = FrameHead::decode(&header).filter(|frame| frame.is_at(at));
            let frame = frame.ok_or_else(|| file.corrupt(at, "there is no frame"))?;
            let start = at + FRAME_BYTES as u64;
            parts.push_back(Part {
                at,
                unread: start..start + u64::from(frame.len),
                checksum: checksum(file.head.salt, &header[4..]),
                expected: frame.checksum,
            });
            at = frame_end(at, frame.len as usize);
            if frame.kind != CONTINUED.0 {
                break;
            }
        }
        Probe::ReadSeveralFrames.report_if(parts.len() > 1);
        match file.len()? {
            len if len == at => Ok(Some(Self { file, parts, error: None })),
            len => Err(file.corrupt(len, "the file does not end after its frame")),
        }
    }

    /// Reads all of the file at `path`, and returns the length of its payload; zero if it does not exist.
    ///
    /// # Errors
    /// When it cannot be read, is corrupt, or is of another kind.
    pub fn verify(files: &dyn Files, path: &Path, kind: FileKind) -> Result<u64, SegmentError> {
        let Some(reader) = Self::open(files, path, kind)? else { return Ok(0) };
        let len = reader.unread();
        reader.finish().map(|()| len)
    }

    /// The header of the file.
    pub fn head(&self) -> Head {
        self.file.head
    }

    /// The number of bytes that are left.
    pub fn unread(&self) -> u64 {
        self.parts.iter().map(|part| part.unread.end - part.unread.start).sum()
    }

    /// Reads the rest.
    ///
    /// # Errors
    /// When the file is corrupt, or any read has failed.
    pub fn finish(mut self) -> Result<(), SegmentError> {
        self.error.take().map_or(Ok(()), Err)?;
        let mut rest = vec![0; self.unread().min(64 << 10) as usize];
        while self.next_piece(&mut rest)? > 0 {}
        Ok(())
    }

    fn next_piece(&mut self, buffer: &mut [u8]) -> Result<usize, SegmentError> {
        while let Some(part) = self.parts.front_mut() {
            if !part.unread.is_empty() {
                let len = buffer.len().min((part.unread.end - part.unread.start) as usize);
                self.file.fill(&mut buffer[..len], part.unread.start)?;
                part.checksum = crc32c_append(part.checksum, &buffer[..len]);
                part.unread.start += len as u64;
                return Ok(len);
            }
            if part.checksum != part.expected {
                return Err(self.file.corrupt(part.at, "checksum mismatch in a frame"));
            }
            self.parts.pop_front();
        }
        Ok(0)
    }
}

impl Read for PayloadReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.next_piece(buffer)
            .map_err(|error| io::Error::other(self.error.get_or_insert(error).to_string()))
    }
}
