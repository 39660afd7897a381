//! Stores the files of a backup as lists of pieces, and sends only those that the backup before it lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode};
use fastcdc::v2020::FastCDC;

use super::BackupError;
use super::add::CancelCheck;
use super::manifest::BackupManifest;
use super::store::BackupStore;
use super::stored_piece::{PIECE_BYTES, PieceKind, StoredPiece, length_of};
use crate::storage::archive::{TailState, continues_tail};
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::checkpoint::outgoing::OutgoingPieces;
use crate::storage::checkpoint::storage_fault;
use crate::storage::segment::{AtPath, SegmentError};
use crate::{Outgoing, PieceOffset};

/// The size of the pieces of a file that changes in place, where one command touches a few pages.
const PAGES_BYTES: u64 = 256 << 10;

/// Such a file gets larger pieces if it would have more than these, since each manifest lists them.
const PAGES_PIECES_MAX: u64 = 8192;

/// The engine's state is cut into about so many pieces. Each changed piece costs a request to the bucket.
const ENGINE_PIECES: u64 = 256;

/// The least average size of a piece of the engine's state.
const ENGINE_PIECE_BYTES_MIN: u64 = 16 << 10;

/// The last pieces of the growing segment are joined once they have this size together.
const JOINED_BYTES: u64 = 512 << 10;

/// They are also joined once they are so many. That keeps the list short if each backup adds little.
const UNJOINED_MAX: usize = 16;

/// Reads so many bytes of a file from an offset.
type ReadFile<'a> = &'a mut (dyn FnMut(u64, usize) -> Result<Bytes, BackupError> + Send);

pub(super) struct Upload<'a> {
    store: &'a BackupStore,
    number: u64,
    check_cancelled: CancelCheck<'a>,
    /// The files of the backup before, by their names in snapshots.
    base: BTreeMap<String, (Piece, Vec<StoredPiece>)>,
    /// The pieces of that backup, and those that this one has stored.
    known: BTreeSet<StoredPiece>,
    /// The known pieces that are missing or corrupt.
    lost: BTreeSet<StoredPiece>,
    /// The number of pieces and bytes that were sent.
    sent: (u64, u64),
}

impl<'a> Upload<'a> {
    pub(super) fn new(
        store: &'a BackupStore,
        number: u64,
        before: Option<BackupManifest>,
        check_cancelled: CancelCheck<'a>,
    ) -> Self {
        let mut base = BTreeMap::new();
        let mut known = BTreeSet::new();
        if let Some(before) = before {
            known.extend(before.stored());
            for (piece, stored) in before.pieces() {
                base.insert(piece.name(), (piece, stored.to_vec()));
            }
        }
        Self { store, number, check_cancelled, base, known, lost: BTreeSet::new(), sent: (0, 0) }
    }

    /// Verifies one shared piece in turn, and all of them if that one is lost. A thorough check also finds all that are
    /// missing, and in a directory those that were cut short.
    pub(super) fn check_base(&mut self, is_thorough: bool) -> Result<(), BackupError> {
        let turn = self.number as usize % self.known.len().max(1);
        let Some(piece) = self.known.iter().nth(turn) else { return Ok(()) };
        if self.is_lost(piece)? {
            for piece in &self.known {
                if self.is_lost(piece)? {
                    self.lost.insert(*piece);
                }
            }
        } else if is_thorough {
            let stored = self.store.stored_pieces()?;
            for piece in &self.known {
                if !stored.contains(piece) || self.has_other_length(piece) {
                    self.lost.insert(*piece);
                }
            }
        }
        if let Some(first) = self.lost.first().map(|piece| self.store.piece_path(piece)) {
            let count = self.lost.len();
            let first = first.display();
            tracing::warn!(count, %first, "a piece in the backups is corrupt; copying it again");
        }
        self.base.retain(|_, (_, stored)| !stored.iter().any(|piece| self.lost.contains(piece)));
        Ok(())
    }

    /// A bucket would need a request for each piece, and never stores a part of one.
    fn has_other_length(&self, piece: &StoredPiece) -> bool {
        self.store.is_directory()
            && self.store.objects.length(&piece.object()).is_ok_and(|length| length != piece.length)
    }

    fn is_lost(&self, piece: &StoredPiece) -> Result<bool, BackupError> {
        (self.check_cancelled)()?;
        match self.store.check_bytes(piece) {
            // The manifest was readable, so the bucket refuses only this piece, as after a move to cold storage.
            Err(SegmentError::Io { source, .. })
                if source.kind() == ErrorKind::PermissionDenied && !self.store.is_directory() =>
            {
                Ok(true)
            }
            Err(error) if !error.is_loss() => Err(error.into()),
            checked => Ok(checked.is_err()),
        }
    }

    /// Stores the files of the checkpoint and the attached files, and lists them in `new`.
    pub(super) async fn run(
        mut self,
        source: &mut OutgoingPieces,
        new: &mut BackupManifest,
    ) -> Result<(), BackupError> {
        let stored = self.store_files(source, new).await;
        if matches!(&stored, Err(BackupError::File(_))) {
            self.store.remove_pieces_of_failed_attempts(self.number, &self.known).await;
        }
        new.new = self.sent;
        stored
    }

    async fn store_files(
        &mut self,
        source: &mut OutgoingPieces,
        new: &mut BackupManifest,
    ) -> Result<(), BackupError> {
        for (number, piece) in (0..).zip(new.manifest.pieces()) {
            new.files.push(self.checkpoint_file(source, number, piece).await?);
        }
        let store = self.store;
        for (name, file) in &store.options.attached {
            let path = Path::new(name);
            let all = 0..file.get().len().at(path)?;
            let mut read = |offset, count| -> Result<Bytes, BackupError> {
                let mut bytes = vec![0; count];
                file.get().read_at(&mut bytes, offset).at(path)?;
                Ok(Bytes::from(bytes))
            };
            let stored = self.store_range(PieceKind::Attached, Vec::new(), all, &mut read).await?;
            new.attached.push((name.clone(), stored));
        }
        Ok(())
    }

    async fn checkpoint_file(
        &mut self,
        source: &mut OutgoingPieces,
        number: u32,
        piece: Piece,
    ) -> Result<Vec<StoredPiece>, BackupError> {
        // The files of two nodes differ a little in length. A segment that has shrunk by a third was compressed.
        if let Some((known, stored)) = self.base.get(&piece.name())
            && piece.length() > known.length() / 3 * 2
        {
            return Ok(stored.clone());
        }
        let start = match piece {
            Piece::Tail(tail) => self.start_of_tail(source, number, &tail),
            _ => None,
        };
        let (mut stored, joined) = start.unwrap_or_default();
        let from = length_of(&stored) + joined.len() as u64;
        let mut read = |offset, count| {
            source.read(PieceOffset { piece: number, offset }, count).map_err(BackupError::from)
        };
        let kind = PieceKind::of(&piece);
        let rest = from..piece.length();
        stored.extend(match kind {
            PieceKind::Engine => self.store_engine(piece.length(), &mut read).await?,
            _ => self.store_range(kind, joined, rest, &mut read).await?,
        });
        // After the copy, so that it also finds damage from the time of the copy.
        if from == 0 {
            source.check(number).map_err(source_fault)?;
        }
        Ok(stored)
    }

    /// The stored beginning of the growing segment: the pieces that stay, and the bytes of those to join with the new
    /// range. None if the segment must be copied whole, as after a change of the leader or any error.
    fn start_of_tail(
        &self,
        source: &mut OutgoingPieces,
        number: u32,
        tail: &TailState,
    ) -> Option<(Vec<StoredPiece>, Vec<u8>)> {
        let (before, stored) = self.base.values().find_map(|(piece, stored)| match piece {
            Piece::Tail(former) if former.first == tail.first && former.end < tail.end => {
                Some((former, stored))
            }
            _ => None,
        })?;
        // Equal records imply equal headers. So any file with the next records at that place continues the stored one.
        if !continues_tail(&source.segment(number).ok()?, before, tail).ok()? {
            return None;
        }
        let small = stored.iter().rev().take_while(|piece| piece.length < JOINED_BYTES).count();
        let (large, small) = stored.split_at(stored.len() - small);
        if small.len() < UNJOINED_MAX && tail.end - length_of(large) < JOINED_BYTES {
            return Some((stored.clone(), Vec::new()));
        }
        Some((large.to_vec(), self.store.read_file(small).ok()?))
    }

    /// Stores `joined` and then a range of a file.
    async fn store_range(
        &mut self,
        kind: PieceKind,
        mut joined: Vec<u8>,
        mut range: Range<u64>,
        read: ReadFile<'_>,
    ) -> Result<Vec<StoredPiece>, BackupError> {
        let size = match kind {
            PieceKind::Attached => {
                (range.end / PAGES_PIECES_MAX).next_power_of_two().clamp(PAGES_BYTES, PIECE_BYTES)
            }
            _ => PIECE_BYTES,
        };
        let mut stored = Vec::new();
        while !range.is_empty() {
            (self.check_cancelled)()?;
            let count = size.saturating_sub(joined.len() as u64).min(range.end - range.start);
            let mut bytes = read(range.start, count as usize)?;
            if !joined.is_empty() {
                joined.extend_from_slice(&bytes);
                bytes = std::mem::take(&mut joined).into();
            }
            stored.push(self.store_piece(kind, bytes).await?);
            range.start += count;
        }
        Ok(stored)
    }

    /// Stores the engine's state in pieces whose ends depend on their content.
    ///
    /// The state has a queue of the last messages, of up to 1.5 MB. Each new message moves all others in the file, so
    /// pieces of a fixed size would all be new in each backup.
    async fn store_engine(
        &mut self,
        length: u64,
        read: ReadFile<'_>,
    ) -> Result<Vec<StoredPiece>, BackupError> {
        let average = (length / ENGINE_PIECES).next_power_of_two();
        let average = average.clamp(ENGINE_PIECE_BYTES_MIN, PIECE_BYTES / 4) as usize;
        let longest = 4 * average;
        let mut stored = Vec::new();
        let mut unstored = Vec::new();
        let mut offset = 0;
        loop {
            (self.check_cancelled)()?;
            let count = (length - offset).min((longest - unstored.len()) as u64);
            if count > 0 {
                unstored.extend_from_slice(&read(offset, count as usize)?);
                offset += count;
            }
            let first = FastCDC::new(&unstored, average / 4, average, longest).next();
            let Some(first) = first else { return Ok(stored) };
            let rest = unstored.split_off(first.length);
            let bytes = std::mem::replace(&mut unstored, rest);
            stored.push(self.store_piece(PieceKind::Engine, bytes.into()).await?);
        }
    }

    async fn store_piece(
        &mut self,
        kind: PieceKind,
        bytes: Bytes,
    ) -> Result<StoredPiece, SegmentError> {
        let new = StoredPiece::of_bytes(kind, &bytes, self.number);
        let equal = self.known.range(StoredPiece { born: 0, ..new }..=new).next().copied();
        // A lost piece keeps its name, which also repairs the older backups.
        let piece = equal.unwrap_or(new);
        // An interrupted attempt may have stored it. A small one is not worth a further request.
        let may_resume = self.store.is_directory() || piece.length > JOINED_BYTES;
        let is_there = match equal {
            Some(_) => !self.lost.remove(&piece),
            None => may_resume && self.store.check_bytes(&piece).is_ok(),
        };
        if !is_there {
            let put = self.store.objects.put(&piece.object(), bytes).await;
            put.at(&self.store.piece_path(&piece))?;
            self.sent = (self.sent.0 + 1, self.sent.1 + piece.length);
        }
        self.known.insert(piece);
        Ok(piece)
    }
}

/// The fault of a file of this node that has failed its check.
fn source_fault(error: SegmentError) -> Fault {
    if !error.is_loss() {
        return storage_fault(error);
    }
    let message = format!("cannot back up a corrupt file of this node: {error}");
    Fault::new(FaultCode::HistoryDamaged, message)
}
