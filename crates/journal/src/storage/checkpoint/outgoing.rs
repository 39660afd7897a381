use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use catga_host::{File, Open};
use catga_vocabulary::{Fault, FaultCode};

use super::local_pieces::LocalPieces;
use super::manifest::{Manifest, Piece};
use super::partial_piece::PieceCheck;
use super::storage_fault;
use super::store::{CheckpointStore, SegmentPin};
use crate::storage::archive::{SealedSegment, SegmentName, TailState};
use crate::storage::index::{Index, table_path};
use crate::storage::objects::memory_file;
use crate::storage::segment::{AtPath, FileKind, SegmentError, SegmentReader};
use crate::{LogSnapshot, Outgoing, PieceOffset};

/// The pieces of a checkpoint that is being sent.
///
/// The files are kept open, so they stay readable when a compaction or a newer checkpoint removes them. These are the
/// tables of the index (about twenty for a large index), the tail segment and the checkpoint file. Sealed segments are
/// pinned instead, and opened one at a time.
#[derive(Debug)]
pub(crate) struct OutgoingPieces {
    checkpoints: CheckpointStore,
    snapshot: LogSnapshot,
    pieces: Vec<Piece>,
    /// The open files by piece number; none for sealed segments.
    open_files: Vec<Option<PieceFile>>,
    /// The open sealed segment, and its piece number.
    sealed: Option<(u32, PieceFile)>,
    /// Gets the reports of corrupt tables.
    index: Option<Index>,
    _pin: SegmentPin,
}

/// An open file, or a part of one.
#[derive(Clone, Debug)]
struct PieceFile {
    file: Arc<dyn File>,
    path: PathBuf,
    /// The start of the piece in the file.
    start: u64,
}

impl OutgoingPieces {
    /// A transfer without pieces, for the state before the first entry.
    pub(crate) fn none(checkpoints: CheckpointStore, snapshot: LogSnapshot) -> Self {
        let pieces = Vec::new();
        let open_files = Vec::new();
        let _pin = SegmentPin::default();
        Self { checkpoints, snapshot, pieces, open_files, sealed: None, index: None, _pin }
    }

    /// Opens the pieces of `manifest`, a checkpoint of the replica that has `index`.
    ///
    /// # Errors
    /// When one of them was removed, or cannot be opened.
    pub(crate) fn open(
        checkpoints: CheckpointStore,
        manifest: &Manifest,
        index: Index,
    ) -> Result<Self, SegmentError> {
        let tail = manifest.archive.tail.first;
        let tail_path = SegmentName::original(tail).path(&checkpoints.history_dir());
        let corrupt_segments = checkpoints.options().corrupt_segments;
        let opened = Self::open_files(checkpoints, manifest).inspect_err(|error| {
            if error.is_loss() && error.path() == tail_path {
                corrupt_segments.report(tail, error);
            } else {
                index.report(error);
            }
        })?;
        Ok(Self { index: Some(index), ..opened })
    }

    fn open_files(checkpoints: CheckpointStore, manifest: &Manifest) -> Result<Self, SegmentError> {
        let _pin = checkpoints.pin_segments();
        let pieces = manifest.pieces();
        let mut open_files = Vec::new();
        for piece in &pieces {
            let opened = match piece {
                Piece::Sealed(_) => None,
                Piece::Tail(tail) => {
                    let path = SegmentName::original(tail.first).path(&checkpoints.history_dir());
                    Some(PieceFile::new(&checkpoints, path, 0)?)
                }
                Piece::Table(table) => {
                    let path = table_path(&checkpoints.index_dir(), table.name);
                    Some(PieceFile::new(&checkpoints, path, 0)?)
                }
                Piece::Engine(_) => {
                    let (path, start) = checkpoints.engine_at(manifest)?;
                    Some(PieceFile::new(&checkpoints, path, start)?)
                }
            };
            if let Some(opened) = &opened {
                opened.check(piece.length())?;
            }
            open_files.push(opened);
        }
        let snapshot = LogSnapshot { upto: Some(manifest.index), data: manifest.encode() };
        Ok(Self { checkpoints, snapshot, pieces, open_files, sealed: None, index: None, _pin })
    }

    /// Opens the segment that is the piece `number`.
    pub(super) fn segment(&mut self, number: u32) -> Result<SegmentReader, SegmentError> {
        let piece = self.pieces[number as usize];
        let PieceFile { file, path, .. } = self.opened(number, &piece)?;
        SegmentReader::of(file, &path, FileKind::History)
    }

    /// Verifies the piece `number`, and starts its repair if it is corrupt.
    pub(super) fn check(&mut self, number: u32) -> Result<(), SegmentError> {
        let piece = self.pieces[number as usize];
        let checked =
            self.opened(number, &piece).and_then(|PieceFile { mut file, path, start }| {
                if start > 0 {
                    let mut bytes = vec![0; piece.length() as usize];
                    file.read_at(&mut bytes, start).at(&path)?;
                    file = memory_file(bytes.into());
                }
                let all = (piece.length(), piece.length());
                PieceCheck::new(&piece, &LocalPieces::default()).advance(&file, &path, all)
            });
        checked.inspect_err(|error| self.report(&piece, error))
    }

    /// Starts the repair of `piece`, if `error` is a loss.
    fn report(&self, piece: &Piece, error: &SegmentError) {
        match (piece, &self.index, self.checkpoints.options().corrupt_segments) {
            _ if !error.is_loss() => {}
            (Piece::Table(_), Some(index), _) => _ = index.report(error),
            (
                Piece::Sealed(SealedSegment { first, .. }) | Piece::Tail(TailState { first, .. }),
                _,
                corrupt_segments,
            ) => corrupt_segments.report(*first, error),
            _ => {}
        }
    }

    fn opened(&mut self, number: u32, piece: &Piece) -> Result<PieceFile, SegmentError> {
        if let Some(Some(opened)) = self.open_files.get(number as usize) {
            return Ok(opened.clone());
        }
        if let Some((open, opened)) = &self.sealed
            && *open == number
        {
            return Ok(opened.clone());
        }
        let name = match piece {
            Piece::Sealed(sealed) => sealed.name(),
            _ => SegmentName::original(0),
        };
        let path = name.path(&self.checkpoints.history_dir());
        let opened = PieceFile::new(&self.checkpoints, path, 0)?;
        opened.check(piece.length())?;
        self.sealed = Some((number, opened.clone()));
        Ok(opened)
    }
}

impl PieceFile {
    fn new(checkpoints: &CheckpointStore, path: PathBuf, start: u64) -> Result<Self, SegmentError> {
        Ok(Self { file: checkpoints.files().open(&path, Open::Read).at(&path)?, path, start })
    }

    fn check(&self, length: u64) -> Result<(), SegmentError> {
        let len = self.file.len().at(&self.path)?;
        if self.start.checked_add(length).is_some_and(|end| end <= len) {
            return Ok(());
        }
        Err(SegmentError::damaged(&self.path, len, "it is shorter than its checkpoint says"))
    }
}

impl Outgoing for OutgoingPieces {
    fn snapshot(&self) -> &LogSnapshot {
        &self.snapshot
    }

    fn read(&mut self, from: PieceOffset, bytes: usize) -> Result<Bytes, Fault> {
        let PieceOffset { piece: number, offset } = from;
        let piece = self.pieces.get(number as usize).copied();
        let piece = piece.filter(|piece| offset <= piece.length()).ok_or_else(|| {
            Fault::new(FaultCode::Internal, format!("the snapshot has no bytes at {from:?}"))
        })?;
        let opened = self.opened(number, &piece).inspect_err(|error| self.report(&piece, error));
        let PieceFile { file, path, start } = opened.map_err(storage_fault)?;
        let rest = usize::try_from(piece.length() - offset).unwrap_or(usize::MAX);
        let mut buffer = BytesMut::zeroed(bytes.min(rest));
        let read = file.read_at(&mut buffer, start + offset).at(&path);
        read.inspect_err(|error| self.report(&piece, error)).map_err(storage_fault)?;
        Ok(buffer.freeze())
    }

    fn doubt(&mut self, number: u32) {
        if !matches!(self.pieces.get(number as usize), None | Some(Piece::Engine(_))) {
            // The receiver has reported the error.
            let _ = self.check(number);
        }
    }
}
