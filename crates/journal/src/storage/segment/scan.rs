use bytes::{Bytes, BytesMut};

use super::frame::{ALIGN, FRAME_BYTES, FrameHead, padding_end};
use super::{Frame, FrameKind, SegmentError, SegmentReader, is_zeroed};

const READ: usize = 256 << 10;

/// Reads the frames of the file's owner in order, and then determines the state of the file's
/// [tail](Self::tail).
#[derive(Debug)]
pub struct Scan {
    reader: SegmentReader,
    /// The start of the next frame.
    at: u64,
    /// Where to stop; the end of the file by default.
    limit: Option<u64>,
    /// The buffered bytes from `at` on.
    ahead: Bytes,
    /// The size of the next read.
    read: usize,
    /// The highest synced position that any frame states.
    synced: u64,
    sealed: bool,
    at_end: bool,
    ran_out: bool,
}

/// The state of a file's tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tail {
    /// The file is sealed: it gets no more frames.
    Sealed {
        /// The end of its last frame.
        end: u64,
    },
    /// Nothing was written after the last frame.
    Clean {
        /// The end of its last frame.
        end: u64,
    },
    /// The last frame is followed by an incomplete write that was never synced. It must be
    /// truncated before the file is appended to.
    Torn {
        /// The end of its last valid frame.
        end: u64,
    },
    /// Synced data is corrupt.
    Damaged {
        /// The start of the first invalid frame.
        at: u64,
    },
}

impl Scan {
    pub(super) fn new(reader: SegmentReader, at: u64, limit: Option<u64>) -> Self {
        let ahead = Bytes::new();
        Self {
            reader,
            at,
            limit,
            ahead,
            read: READ,
            synced: 0,
            sealed: false,
            at_end: false,
            ran_out: false,
        }
    }

    /// Makes the first read have `bytes`, for a caller that may want a single frame. Later reads grow.
    pub(crate) fn beginning_with(self, bytes: usize) -> Self {
        Self { read: bytes.clamp(FRAME_BYTES, READ), ..self }
    }

    /// The start of the next frame, or the end of the valid ones.
    pub(crate) fn at(&self) -> u64 {
        self.at
    }

    /// The reason why there is no valid frame at the current position.
    pub(crate) fn missing(&self) -> SegmentError {
        let what = "frames are missing";
        self.reader.read(self.at).err().unwrap_or_else(|| self.reader.corrupt(self.at, what))
    }

    /// The next frame, which must exist.
    pub(crate) fn expect_next(&mut self) -> Result<Frame, SegmentError> {
        self.next()?.ok_or_else(|| self.missing())
    }

    fn len(&self) -> Result<u64, SegmentError> {
        self.limit.map_or_else(|| self.reader.len(), Ok)
    }

    /// Reads the next frame of the file's owner; none after the last valid one.
    ///
    /// # Errors
    /// On an I/O error.
    #[expect(
        clippy::should_implement_trait,
        reason = "it is fallible, and may be called after the end"
    )]
    pub fn next(&mut self) -> Result<Option<Frame>, SegmentError> {
        while !self.at_end {
            let Some(frame) = self.step()? else {
                self.at_end = true;
                break;
            };
            match frame.kind {
                FrameKind::BATCH | FrameKind::MARK => self.note_synced(&frame),
                FrameKind::SEAL => {
                    self.sealed = true;
                    self.at_end = true;
                }
                _ => return Ok(Some(frame)),
            }
        }
        Ok(None)
    }

    /// The highest synced position that the frames read so far state.
    pub fn synced(&self) -> u64 {
        self.synced
    }

    /// True if the scan hit the end of the file, within a frame or before the next frame header. A preallocated file
    /// always has room for its seal, so for such a file this means truncation.
    pub fn ran_out(&self) -> bool {
        self.ran_out
    }

    /// Determines the state of the file's tail. Reads everything after the last valid frame.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn tail(self) -> Result<Tail, SegmentError> {
        self.tail_with_zeros_to(|_| u64::MAX)
    }

    /// As [`tail`](Self::tail), for a [recycled](super::SegmentWriter::recycle) file. After the padding of its last
    /// batch, only valid frames show an incomplete write.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn tail_of_recycled(self) -> Result<Tail, SegmentError> {
        self.tail_with_zeros_to(padding_end)
    }

    /// `zeros_end` says how far zeros follow the end of a complete write.
    fn tail_with_zeros_to(mut self, zeros_end: fn(u64) -> u64) -> Result<Tail, SegmentError> {
        while self.next()?.is_some() {}
        let end = self.at;
        if self.sealed {
            return Ok(Tail::Sealed { end });
        }
        // Beyond this point, only the stated synced positions matter, and whether there is any
        // data.
        let len = self.len()?;
        let mut anything = false;
        let mut at = end;
        while at < len {
            self.read_ahead(at, READ, len)?;
            if let Some(zeros) = self.zeros() {
                at += zeros;
                self.ahead = Bytes::new();
                continue;
            }
            let zeros = usize::try_from(zeros_end(end).saturating_sub(at)).unwrap_or(usize::MAX);
            anything |= !is_zeroed(&self.ahead[..zeros.min(self.ahead.len())]);
            anything |= self.find_frames(at);
            at = self.after_buffer(at, len);
        }
        Ok(if self.synced > end {
            Tail::Damaged { at: end }
        } else if anything {
            Tail::Torn { end }
        } else {
            Tail::Clean { end }
        })
    }

    fn note_synced(&mut self, frame: &Frame) {
        if let Some((synced, _)) = frame.payload.split_first_chunk() {
            self.synced = self.synced.max(u64::from_le_bytes(*synced));
        }
    }

    /// Reads the next frame, if it is valid.
    fn step(&mut self) -> Result<Option<Frame>, SegmentError> {
        if self.ahead.len() < FRAME_BYTES {
            self.read_ahead(self.at, self.read, self.len()?)?;
            self.ran_out = self.ahead.len() < FRAME_BYTES;
        }
        let Some(head) = FrameHead::decode(&self.ahead).filter(|head| head.is_at(self.at)) else {
            return Ok(None);
        };
        let whole = FRAME_BYTES + head.len as usize;
        if self.ahead.len() < whole {
            let len = self.len()?;
            if self.at + whole as u64 > len {
                // A torn write may garble the length of its first frame, which is an internal frame.
                self.ran_out = head.kind >= FrameKind::OWNER.0 || head.len <= 8;
                return Ok(None);
            }
            self.read_ahead(self.at, whole.max(self.read), len)?;
        }
        match self.reader.parse(self.at, &self.ahead) {
            Ok(frame) => {
                let end = frame.end();
                let used = usize::try_from(end - self.at).unwrap_or(usize::MAX);
                self.ahead = self.ahead.slice(used.min(self.ahead.len())..);
                self.at = end;
                Ok(Some(frame))
            }
            Err(SegmentError::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Searches the buffer, which begins at `start`, for valid frames, and notes the synced positions that they state.
    /// Returns true if there is one.
    fn find_frames(&mut self, start: u64) -> bool {
        let mut is_found = false;
        for offset in (0..self.ahead.len()).step_by(ALIGN as usize) {
            let at = start + offset as u64;
            if FrameHead::decode(&self.ahead[offset..]).is_some_and(|head| head.is_at(at))
                && let Ok(frame) = self.reader.parse(at, &self.ahead.slice(offset..))
            {
                is_found = true;
                if [FrameKind::BATCH, FrameKind::MARK].contains(&frame.kind) {
                    self.note_synced(&frame);
                }
            }
        }
        is_found
    }

    /// Where the search continues after the buffer, which begins at `start`. Its last bytes are read again, since a
    /// frame that states a synced position may begin in them.
    fn after_buffer(&self, start: u64, len: u64) -> u64 {
        let end = start + self.ahead.len() as u64;
        if end >= len { len } else { end - FRAME_BYTES as u64 }
    }

    /// The number of buffered bytes, if all of them are zero.
    fn zeros(&self) -> Option<u64> {
        is_zeroed(&self.ahead).then_some(self.ahead.len() as u64)
    }

    fn read_ahead(&mut self, at: u64, bytes: usize, len: u64) -> Result<(), SegmentError> {
        let there = usize::try_from(len.saturating_sub(at)).unwrap_or(usize::MAX);
        let mut ahead = BytesMut::zeroed(bytes.min(there));
        self.reader.fill(&mut ahead, at)?;
        self.ahead = ahead.freeze();
        self.read = (self.read * 4).min(READ);
        Ok(())
    }
}
