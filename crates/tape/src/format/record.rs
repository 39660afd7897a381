//! The records of a tape, and their layout.
//!
//! Numbers are little-endian. The first 13 bytes have the same meaning in every format.
//!
//! | offset | bytes | field | meaning |
//! |---|---|---|---|
//! | 0 | 4 | magic | `ctgt` |
//! | 4 | 8 | hash | XXH3-64 of all later bytes |
//! | 12 | 1 | format | 1 |
//! | 13 | 1 | kind | 1 genesis, 2 claim, 3 end, 4 entry, 5 barrier |
//! | 14 | 4 | attempt | how often the writer has abandoned records |
//! | 18 | 8 | term | |
//! | 26 | 8 | place | the place that the record was written for |
//! | 34 | 8 | after | the hash of the last record that counts before it |
//! | 42 | 16 | seen | the last place that the writer had read, and its running hash |
//! | 58 | 8 | instance | the id of the writer's process |
//! | 66 | 8 | part, parts | the number of this part of an entry, from 1, and the number of all |
//! | 74 | | body | depends on the kind |
//!
//! The body of an entry is that entry, or a part of it. A claim has a byte for its reason, and the name of the node.
//! The genesis record has Protocol Buffers.
//!
//! Bytes with neither the magic nor a valid hash come from another program, and are void. A record with only one of the
//! two is corrupt. A node stops at a corrupt record and at a newer format.

use bytes::{Buf, BufMut, Bytes};
use xxhash_rust::xxh3::xxh3_64;

use crate::InstanceId;

/// The format of records, pointers and genesis records that this build writes and reads.
pub(crate) const FORMAT: u8 = 1;

/// The size of a record without its body.
pub(crate) const HEADER_BYTES: usize = 74;

const MAGIC: &[u8; 4] = b"ctgt";

/// The offset of the checksummed bytes. They begin with the format number; all formats are identical up to there.
const CHECKED_FROM: usize = 12;

/// A place, and the running hash over all records up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Point {
    pub(crate) place: u64,
    pub(crate) hash: u64,
}

impl Point {
    /// The point after one more record.
    pub(crate) fn next(self, record_hash: u64) -> Self {
        let both = u128::from(record_hash) << 64 | u128::from(self.hash);
        Self { place: self.place + 1, hash: xxh3_64(&both.to_le_bytes()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordKind {
    /// The first record of a tape.
    Genesis = 1,
    /// Makes its writer the leader of a new term.
    Claim = 2,
    /// Ends the incarnation.
    End = 3,
    /// An entry, or a part of one.
    Entry = 4,
    /// Confirms the leadership of its writer, for a read index.
    Barrier = 5,
}

impl RecordKind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Genesis, Self::Claim, Self::End, Self::Entry, Self::Barrier];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: RecordKind,
    /// How often the writer has abandoned records. It makes a new record differ from an abandoned one, whose
    /// successors would otherwise count.
    pub(crate) attempt: u32,
    pub(crate) term: u64,
    /// The place that the record was written for.
    pub(crate) place: u64,
    /// The hash of the last record that counts before it.
    pub(crate) after: u64,
    /// How far the writer had read.
    pub(crate) seen: Point,
    pub(crate) instance: InstanceId,
    /// The number of this part of an entry, from 1.
    pub(crate) part: u32,
    pub(crate) parts: u32,
}

impl Header {
    /// The header of a record without a predecessor or a writer.
    pub(crate) fn unchained(kind: RecordKind, place: u64) -> Self {
        let seen = Point::default();
        let instance = InstanceId(0);
        Self { kind, attempt: 0, term: 0, place, after: 0, seen, instance, part: 1, parts: 1 }
    }
}

/// The bytes at a place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// None if another program wrote the bytes. Such a record is void.
    pub(crate) header: Option<Header>,
    pub(crate) hash: u64,
    pub(crate) bytes: Bytes,
}

/// The reason why a node cannot read past a record. Skipping it could hide an entry that other
/// nodes have applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("it is corrupt; repair the server's data, or restore a backup")]
    Corrupt,
    #[error(
        "it was written by a newer catga (format {0}, this build reads {FORMAT}); nothing was \
         changed; start a newer build"
    )]
    NewerFormat(u8),
}

impl Record {
    pub(crate) fn new(header: Header, body: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
        bytes.put_slice(MAGIC);
        bytes.put_u64_le(0);
        bytes.put_u8(FORMAT);
        bytes.put_u8(header.kind as u8);
        bytes.put_u32_le(header.attempt);
        let Header { term, place, after, seen, instance, .. } = header;
        for number in [term, place, after, seen.place, seen.hash, instance.0] {
            bytes.put_u64_le(number);
        }
        bytes.put_u32_le(header.part);
        bytes.put_u32_le(header.parts);
        bytes.put_slice(body);
        let hash = xxh3_64(&bytes[CHECKED_FROM..]);
        bytes[MAGIC.len()..CHECKED_FROM].copy_from_slice(&hash.to_le_bytes());
        Self { header: Some(header), hash, bytes: bytes.into() }
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, RecordError> {
        let checked = bytes.get(CHECKED_FROM..).filter(|checked| !checked.is_empty());
        let hash = checked.map(xxh3_64);
        let hash = hash.filter(|hash| bytes[MAGIC.len()..CHECKED_FROM] == hash.to_le_bytes());
        match (bytes.starts_with(MAGIC), hash) {
            (false, None) => Ok(Self { header: None, hash: xxh3_64(&bytes), bytes }),
            (true, Some(hash)) => {
                Ok(Self { header: Some(decode_header(&bytes[CHECKED_FROM..])?), hash, bytes })
            }
            _ => Err(RecordError::Corrupt),
        }
    }

    pub(crate) fn kind(&self) -> Option<RecordKind> {
        self.header.map(|header| header.kind)
    }

    /// The bytes after the header; empty if another program wrote the record.
    pub(crate) fn body(&self) -> Bytes {
        self.header.map(|_| self.bytes.slice(HEADER_BYTES..)).unwrap_or_default()
    }
}

fn decode_header(mut rest: &[u8]) -> Result<Header, RecordError> {
    match rest.get_u8() {
        FORMAT if rest.len() >= HEADER_BYTES - CHECKED_FROM - 1 => {}
        format if format > FORMAT => return Err(RecordError::NewerFormat(format)),
        _ => return Err(RecordError::Corrupt),
    }
    let code = rest.get_u8();
    let kind = RecordKind::ALL.into_iter().find(|kind| *kind as u8 == code);
    Ok(Header {
        kind: kind.ok_or(RecordError::Corrupt)?,
        attempt: rest.get_u32_le(),
        term: rest.get_u64_le(),
        place: rest.get_u64_le(),
        after: rest.get_u64_le(),
        seen: Point { place: rest.get_u64_le(), hash: rest.get_u64_le() },
        instance: InstanceId(rest.get_u64_le()),
        part: rest.get_u32_le(),
        parts: rest.get_u32_le(),
    })
}
