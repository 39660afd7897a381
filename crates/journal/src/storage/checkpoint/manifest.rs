//! The manifest of a checkpoint, as other nodes need it: the list of its pieces.
//!
//! All numbers are 64-bit little-endian: magic; format version; incarnation; term and index of the
//! last entry; length and hash of the engine; the number of tables, and for each its name, length
//! and hash; the manifest of the archive; XXH3 of all that.

use bytes::{Buf, Bytes};
use catga_vocabulary::{Offset, payload_hash};

use super::DurableState;
use crate::LogIndex;
use crate::storage::archive::{self, SealedSegment, TailState};
use crate::storage::index::{TableFingerprint, TableName};
use crate::storage::numbers;

const MAGIC: &[u8; 8] = b"catgaman";

const FORMAT: u64 = 1;

/// A checkpoint as a list of pieces.
///
/// The engine is always a piece of its own. It holds the sessions and idempotency keys, and may
/// have hundreds of megabytes, while the manifest must stay small: it is stored in the log's
/// snapshot, and starts every transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) incarnation: u64,
    /// The last log entry in the state.
    pub(crate) index: LogIndex,
    pub(crate) engine: EngineFingerprint,
    pub(crate) archive: archive::ArchiveManifest,
    /// Newest first.
    pub(crate) tables: Vec<TableFingerprint>,
}

/// Identifies the engine's checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EngineFingerprint {
    pub(crate) length: u64,
    pub(crate) hash: u64,
}

/// Describes a piece: its length, and what identifies equal pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Sealed(SealedSegment),
    /// The tail segment of the history.
    Tail(TailState),
    Table(TableFingerprint),
    /// The engine without its heads.
    Engine(EngineFingerprint),
}

impl EngineFingerprint {
    pub(crate) fn of(engine: &[u8]) -> Self {
        Self { length: engine.len() as u64, hash: payload_hash(engine) }
    }
}

impl Piece {
    /// The size in bytes.
    pub(crate) fn length(&self) -> u64 {
        match self {
            Self::Sealed(sealed) => sealed.length,
            Self::Tail(tail) => tail.end,
            Self::Table(table) => table.length,
            Self::Engine(engine) => engine.length,
        }
    }

    /// The same piece in a file of `length` bytes: another node's copy may have the records in
    /// other batches, and so another length.
    pub(crate) fn in_a_file_of(self, length: u64) -> Self {
        match self {
            Self::Sealed(sealed) => Self::Sealed(SealedSegment { length, ..sealed }),
            Self::Tail(tail) => Self::Tail(TailState { end: length, ..tail }),
            other => other,
        }
    }

    /// The file name of a complete piece in the staging directory. Equal pieces have equal names on
    /// all nodes.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Sealed(SealedSegment { first, last, hash, .. }) => {
                format!("{first:016x}-{last:016x}-{hash:016x}.history")
            }
            Self::Tail(TailState { first, last, hash, .. }) => {
                format!("{first:016x}-{last:016x}-{hash:016x}.tail")
            }
            Self::Table(TableFingerprint { length, hash, .. }) => {
                format!("{hash:016x}-{length:016x}.index")
            }
            Self::Engine(EngineFingerprint { length, hash }) => {
                format!("{hash:016x}-{length:016x}.engine")
            }
        }
    }

    /// The file name of an incomplete piece. A segment that has grown since keeps its name, since
    /// its first bytes are unchanged on the sending node. If that has compressed it, the check fails, and the piece
    /// begins again.
    pub(crate) fn part_name(&self, source: u64) -> String {
        match self {
            Self::Sealed(SealedSegment { first, generation: 0, .. })
            | Self::Tail(TailState { first, .. }) => {
                format!("{first:016x}.history.{source:016x}.part")
            }
            _ => format!("{}.{source:016x}.part", self.name()),
        }
    }
}

impl Manifest {
    pub(crate) fn of(
        incarnation: u64,
        index: LogIndex,
        engine: &[u8],
        durable: &DurableState,
    ) -> Self {
        Self {
            incarnation,
            index,
            engine: EngineFingerprint::of(engine),
            archive: durable.archive.segments(),
            tables: durable.index.fingerprints(),
        }
    }

    /// The offset of the last effect.
    pub(crate) fn offset(&self) -> Offset {
        Offset(self.archive.tail.last)
    }

    /// The numbered pieces. Those that change least come first, so that a newer manifest
    /// invalidates as little received data as possible.
    pub(crate) fn pieces(&self) -> Vec<Piece> {
        let mut pieces =
            self.archive.sealed.iter().map(|segment| Piece::Sealed(*segment)).collect::<Vec<_>>();
        self.tables.iter().rev().for_each(|table| pieces.push(Piece::Table(*table)));
        if self.archive.tail.end > 0 {
            pieces.push(Piece::Tail(self.archive.tail));
        }
        pieces.push(Piece::Engine(self.engine));
        pieces
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = MAGIC.to_vec();
        let LogIndex { term, index } = self.index;
        let EngineFingerprint { length, hash } = self.engine;
        let count = self.tables.len() as u64;
        numbers::put(&mut bytes, &[FORMAT, self.incarnation, term, index, length, hash, count]);
        for table in &self.tables {
            numbers::put(&mut bytes, &[table.name.0, table.length, table.hash]);
        }
        bytes.extend_from_slice(&self.archive.encode());
        let hash = payload_hash(&bytes);
        numbers::put(&mut bytes, &[hash]);
        bytes.into()
    }

    /// None if the bytes are corrupt, or of another format.
    pub(crate) fn decode(data: &Bytes) -> Option<Self> {
        let body = data.len().checked_sub(8)?;
        let mut bytes = data.slice(..body);
        if (&data[body..]).get_u64_le() != payload_hash(&bytes) || !bytes.starts_with(MAGIC) {
            return None;
        }
        bytes.advance(MAGIC.len());
        let [format, incarnation, term, index, length, hash, count] = numbers::take(&mut bytes)?;
        let count = usize::try_from(count).ok().filter(|count| *count <= bytes.len() / 24)?;
        if format != FORMAT {
            return None;
        }
        let table = |_| TableFingerprint {
            name: TableName(bytes.get_u64_le()),
            length: bytes.get_u64_le(),
            hash: bytes.get_u64_le(),
        };
        let tables = (0..count).map(table).collect::<Vec<_>>();
        let archive = archive::ArchiveManifest::decode(bytes)?;
        let index = LogIndex { term, index };
        let engine = EngineFingerprint { length, hash };
        Some(Self { incarnation, index, engine, archive, tables })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let sealed = [(1, 40), (41, 70)].map(|(first, last)| SealedSegment {
            first,
            last,
            length: 4096 + first,
            hash: last * 7,
            generation: first - 1,
        });
        let tables = [9, 4, 1].map(|name| TableFingerprint {
            name: TableName(name),
            length: name * 100,
            hash: name * 3,
        });
        Manifest {
            incarnation: 7,
            index: LogIndex { term: 3, index: 99 },
            engine: EngineFingerprint::of(b"an engine"),
            archive: archive::ArchiveManifest {
                sealed: sealed.to_vec(),
                tail: TailState { first: 71, last: 75, end: 512, hash: 5 },
            },
            tables: tables.to_vec(),
        }
    }

    #[test]
    fn manifest_round_trips_and_modified_bytes_are_detected() {
        let manifest = manifest();
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(&bytes), Some(manifest.clone()));
        assert_eq!(manifest.offset(), Offset(75));
        for place in 0..bytes.len() {
            assert_eq!(Manifest::decode(&bytes.slice(..place)), None, "cut at {place}");
            let mut changed = bytes.to_vec();
            changed[place] ^= 1 << (place % 8);
            assert_eq!(Manifest::decode(&changed.into()), None, "changed at {place}");
        }
    }

    #[test]
    fn piece_names_identify_contents_across_nodes() {
        let one = manifest();
        let mut other = one.clone();
        other.archive.sealed[0].length += 8;
        other.tables[0].name = TableName(77);
        let names = |manifest: &Manifest| -> Vec<String> {
            manifest.pieces().iter().map(Piece::name).collect()
        };
        assert_eq!(names(&one), names(&other));
        let mut distinct = names(&one);
        distinct.sort();
        distinct.dedup();
        assert_eq!(distinct.len(), 2 + 3 + 1 + 1);
    }
}
