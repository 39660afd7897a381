use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use catga_host::{File, Files, Open};

use super::local_pieces::LocalPieces;
use super::manifest::{EngineFingerprint, Piece};
use crate::storage::archive::segment_check::{ExpectedSegment, SegmentCheck as Segment};
use crate::storage::index::table_check::TableCheck as Table;
use crate::storage::segment::{AtPath, FileKind, SegmentError, SegmentReader};

#[derive(Debug)]
pub(super) struct PartialPiece {
    file: Arc<dyn File>,
    path: PathBuf,
    /// The number of received bytes.
    has: u64,
    synced: u64,
    /// The size of the complete piece.
    length: u64,
    check: PieceCheck,
}

/// Verifies a piece. Segments and tables are verified while they are received, so that a large piece needs no long
/// check at the end.
#[derive(Debug)]
pub(super) enum PieceCheck {
    Segment(Box<Segment>),
    Table(Table),
    Engine(EngineFingerprint),
}

impl PieceCheck {
    pub(super) fn new(piece: &Piece, local: &LocalPieces) -> Self {
        match piece {
            // A compacted segment does not begin with the records of a local tail.
            Piece::Sealed(sealed) if sealed.generation > 0 => {
                Self::segment(ExpectedSegment::sealed(sealed), &LocalPieces::default())
            }
            Piece::Sealed(sealed) => Self::segment(ExpectedSegment::sealed(sealed), local),
            Piece::Tail(tail) => Self::segment(ExpectedSegment::tail(tail), local),
            Piece::Table(table) => Self::Table(Table::new(*table)),
            Piece::Engine(engine) => Self::Engine(*engine),
        }
    }

    fn segment(expected: ExpectedSegment, local: &LocalPieces) -> Self {
        let expected = ExpectedSegment { own: local.local_tail(expected.first), ..expected };
        Self::Segment(Box::new(Segment::new(expected)))
    }

    /// A fresh check with the same expectations.
    fn restarted(&self) -> Self {
        match self {
            Self::Segment(segment) => Self::Segment(Box::new(segment.restarted())),
            Self::Table(table) => Self::Table(table.restarted()),
            Self::Engine(engine) => Self::Engine(*engine),
        }
    }

    /// The end of the verified part.
    fn verified(&self) -> u64 {
        match self {
            Self::Segment(segment) => segment.verified(),
            Self::Table(table) => table.verified(),
            Self::Engine(_) => 0,
        }
    }

    /// Verifies the bytes received since the last call. `has` of `length` bytes are there.
    pub(super) fn advance(
        &mut self,
        file: &Arc<dyn File>,
        path: &Path,
        (has, length): (u64, u64),
    ) -> Result<(), SegmentError> {
        let reader = |kind| SegmentReader::of(Arc::clone(file), path, kind);
        // There is nothing to verify before the first frame.
        let has_head = has >= 64;
        match self {
            Self::Segment(segment) if has_head => segment.advance(&reader(FileKind::History)?, has),
            Self::Table(table) if has_head => table.advance(&reader(FileKind::Index)?, has),
            Self::Engine(engine) if has == length => {
                let bytes = read_all(&**file, path, has)?;
                if EngineFingerprint::of(&bytes) == *engine {
                    return Ok(());
                }
                let what = "its hash differs from that in the manifest";
                Err(SegmentError::damaged(path, 0, what))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn read_all(file: &dyn File, path: &Path, len: u64) -> Result<Bytes, SegmentError> {
    let mut bytes = BytesMut::zeroed(usize::try_from(len).unwrap_or(usize::MAX));
    file.read_at(&mut bytes, 0).at(path)?;
    Ok(bytes.freeze())
}

impl PartialPiece {
    /// Opens the verified part of a piece of `length` bytes.
    pub(super) fn open(
        files: &dyn Files,
        path: PathBuf,
        mut check: PieceCheck,
        length: u64,
    ) -> Result<Self, SegmentError> {
        let file = open_or_create(files, &path)?;
        let found = file.len().at(&path)?;
        let has = found.min(length);
        let checked = check.advance(&file, &path, (has, length));
        let part = Self { file, path, has, synced: 0, length, check };
        match checked {
            Err(error @ SegmentError::Io { .. }) => Err(error),
            // A power failure may have corrupted the part.
            Err(_) => part.truncate(),
            Ok(()) if has == length => part.truncate_to(length),
            Ok(()) => {
                let verified = part.check.verified();
                part.truncate_to(verified)
            }
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn has(&self) -> u64 {
        self.has
    }

    pub(super) fn is_complete(&self) -> bool {
        self.has == self.length
    }

    /// Appends the next bytes. The piece is fully verified when the last call succeeds.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), SegmentError> {
        let room = usize::try_from(self.length - self.has).unwrap_or(usize::MAX);
        let bytes = &bytes[..bytes.len().min(room)];
        self.file.write_at(bytes, self.has).at(&self.path)?;
        self.has += bytes.len() as u64;
        self.check.advance(&self.file, &self.path, (self.has, self.length))
    }

    /// The number of bytes that may not be durable.
    pub(super) fn unsynced(&self) -> u64 {
        self.has - self.synced
    }

    pub(super) async fn sync(&mut self) -> Result<(), SegmentError> {
        self.file.sync().await.at(&self.path)?;
        self.synced = self.has;
        Ok(())
    }

    /// Truncates the part to its verified bytes, or to zero if these are unknown.
    pub(super) fn truncate(self) -> Result<Self, SegmentError> {
        let verified = self.check.verified();
        let has = if verified < self.has { verified } else { 0 };
        self.truncate_to(has)
    }

    fn truncate_to(mut self, has: u64) -> Result<Self, SegmentError> {
        if has == 0 {
            self.check = self.check.restarted();
        }
        self.file.set_len(has).at(&self.path)?;
        self.has = has;
        self.synced = self.synced.min(has);
        Ok(self)
    }

    pub(super) fn discard(self, files: &dyn Files) -> Result<(), SegmentError> {
        files.remove(&self.path).at(&self.path)
    }
}

/// Opens a file for reading and writing, and creates it if necessary.
fn open_or_create(files: &dyn Files, path: &Path) -> Result<Arc<dyn File>, SegmentError> {
    let opened = match files.open(path, Open::Write) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            files.open(path, Open::Create)
        }
        opened => opened,
    };
    opened.at(path)
}
