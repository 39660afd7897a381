use std::fmt;

use sha2::{Digest, Sha256};

use super::store::PIECES;
use crate::storage::checkpoint::manifest::Piece;

/// The maximum size of a piece in a list. One request carries it, and a backup holds one in memory.
pub(super) const PIECE_BYTES: u64 = 4 << 20;

/// Identifies a piece in the backup directory by its contents.
///
/// The hash is SHA-256: clients choose the contents of the history, and must not be able to make
/// two pieces collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StoredPiece {
    pub(super) kind: PieceKind,
    pub(super) length: u64,
    pub(super) hash: [u8; 32],
    /// The number of the backup that has stored it, so that a deleted name is never needed again. Zero in a
    /// backup from before engine version 6.
    pub(super) born: u64,
}

/// The size of the file that consists of `pieces`.
pub(super) fn length_of(pieces: &[StoredPiece]) -> u64 {
    pieces.iter().map(|piece| piece.length).sum()
}

/// The kind of a piece, as in its file name.
/// Manifests store these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PieceKind {
    History = 1,
    Tail = 2,
    Index = 3,
    Engine = 4,
    Attached = 5,
}

impl PieceKind {
    const ALL: [Self; 5] = [Self::History, Self::Tail, Self::Index, Self::Engine, Self::Attached];

    pub(super) fn of(piece: &Piece) -> Self {
        match piece {
            Piece::Sealed(_) => Self::History,
            Piece::Tail(_) => Self::Tail,
            Piece::Table(_) => Self::Index,
            Piece::Engine(_) => Self::Engine,
        }
    }

    pub(super) fn of_code(code: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u32 == code)
    }

    fn extension(self) -> &'static str {
        match self {
            Self::History => "history",
            Self::Tail => "tail",
            Self::Index => "index",
            Self::Engine => "engine",
            Self::Attached => "attached",
        }
    }
}

impl StoredPiece {
    pub(super) fn of_bytes(kind: PieceKind, bytes: &[u8], born: u64) -> Self {
        Self { kind, length: bytes.len() as u64, hash: Sha256::digest(bytes).into(), born }
    }

    /// Its name in the store.
    pub(super) fn object(&self) -> String {
        format!("{PIECES}/{self}")
    }

    pub(super) fn name(&self) -> String {
        self.to_string()
    }

    /// Parses a file name; none if it is not that of a piece.
    pub(super) fn of_name(name: &str) -> Option<Self> {
        let (stem, extension) = name.rsplit_once('.')?;
        let kind = PieceKind::ALL.into_iter().find(|kind| kind.extension() == extension)?;
        let (digits, rest) = stem.split_once('-')?;
        let (length, born) = rest.split_once('-').unwrap_or((rest, "0"));
        let length = u64::from_str_radix(length, 16).ok()?;
        let mut hash = [0; 32];
        hex::decode_to_slice(digits, &mut hash).ok()?;
        let stored = Self { kind, length, hash, born: born.parse().ok()? };
        (stored.name() == name).then_some(stored)
    }
}

impl fmt::Display for StoredPiece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", hex::encode(self.hash), self.length)?;
        if self.born > 0 {
            write!(f, "-{}", self.born)?;
        }
        write!(f, ".{}", self.kind.extension())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_round_trips_and_others_are_rejected() {
        for (born, kind) in (0..).zip(PieceKind::ALL) {
            let stored = StoredPiece { kind, length: 4096, hash: [0xa7; 32], born };
            assert_eq!(StoredPiece::of_name(&stored.name()), Some(stored));
            assert_eq!(PieceKind::of_code(kind as u32), Some(kind));
            assert_eq!(StoredPiece::of_name(&stored.name().to_uppercase()), None);
            assert_eq!(StoredPiece::of_name(&format!("{stored}.part")), None);
        }
        for name in ["", "lock", "x-1.history", "é-1.tail"] {
            assert_eq!(StoredPiece::of_name(name), None, "{name}");
        }
        assert_eq!(PieceKind::of_code(0), None);
    }
}
