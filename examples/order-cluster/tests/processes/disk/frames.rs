use std::fs;
use std::path::{Path, PathBuf};

/// The frames of a segment file, without a check of their checksums.
pub(crate) struct Frames {
    pub(crate) path: PathBuf,
    pub(crate) frames: Vec<Frame>,
    /// The end of the last frame.
    pub(crate) end: usize,
}

/// A frame: a header of 24 bytes, the payload, and zeros up to a multiple of 8.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Frame {
    pub(crate) at: usize,
    pub(crate) kind: u32,
    pub(crate) len: usize,
}

/// A frame that records how far the file is synced.
const SYNC_MARK: u32 = 2;
/// The first kind of records.
const FIRST_RECORD: u32 = 16;

impl Frames {
    /// Reads the first log segment in the data directory `data`.
    pub(crate) fn of_log(data: &Path) -> Self {
        Self::of(data.join("log/0000000000000001.log"))
    }

    /// Reads a segment. Bytes beyond the end of the file count as zeros, like unused space in a segment.
    pub(crate) fn of(path: PathBuf) -> Self {
        let bytes = fs::read(&path).expect("a segment");
        let u32_at = |at: usize| {
            let four = bytes.get(at..at + 4).unwrap_or(&[0; 4]);
            u32::from_le_bytes(four.try_into().expect("four bytes"))
        };
        let mut frames = Vec::new();
        let mut at = 64;
        while u32_at(at + 16) != 0 && u32_at(at + 20) as usize * 8 == at {
            let len = u32_at(at + 4) as usize;
            let kind = u32_at(at + 16);
            frames.push(Frame { at, kind, len });
            at = (at + 24 + len).next_multiple_of(8);
        }
        Self { path, frames, end: at }
    }

    /// Returns true if the last frame is a sync mark, so that all records are synced.
    pub(crate) fn is_synced(&self) -> bool {
        self.frames.last().is_some_and(|frame| frame.kind == SYNC_MARK)
    }

    /// Returns all records.
    pub(crate) fn records(&self) -> Vec<Frame> {
        self.frames.iter().copied().filter(|frame| frame.kind >= FIRST_RECORD).collect()
    }
}

/// Flips one bit of the byte `at`.
pub(crate) fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[at] ^= 0b100;
    fs::write(path, bytes).expect("written");
}
