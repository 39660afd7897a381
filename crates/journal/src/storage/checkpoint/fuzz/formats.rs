use bytes::Bytes;
use catga_fuzz::{Choices, allocated};
use catga_vocabulary::{Offset, SessionId, payload_hash};

use super::super::format::Checkpoint;
use super::super::manifest::{EngineFingerprint, Manifest};
use crate::LogIndex;
use crate::conformance::Random;
use crate::storage::archive::{self, SealedSegment, TailState};
use crate::storage::index::{TableFingerprint, TableName};
use crate::storage::record::{Record, StreamLink};
use crate::tests::random_effects::random_effect;

const ITERATIONS: usize = 6_000;
const BYTES: usize = 512;

fn archive(choices: &mut Choices<'_>) -> archive::ArchiveManifest {
    let mut next = 1;
    let mut sealed = Vec::new();
    for _ in 0..choices.below(5) {
        let last = next + u64::from(choices.byte());
        sealed.push(SealedSegment {
            first: next,
            last,
            length: choices.number(),
            hash: choices.number(),
            generation: u64::from(choices.byte() % 3),
        });
        next = last + 1;
    }
    let last = next + u64::from(choices.byte());
    let hash = choices.number();
    let tail = if choices.flip() {
        TailState { first: next, last, end: 1 + u64::from(choices.byte()), hash }
    } else {
        TailState { first: next, last: next - 1, end: 0, hash }
    };
    archive::ArchiveManifest { sealed, tail }
}

pub(crate) fn manifest(choices: &mut Choices<'_>) -> Manifest {
    let mark = |choices: &mut Choices<'_>| TableFingerprint {
        name: TableName(choices.number()),
        length: choices.number(),
        hash: choices.number(),
    };
    Manifest {
        incarnation: choices.number(),
        index: LogIndex { term: choices.number(), index: choices.number() },
        engine: EngineFingerprint { length: choices.number(), hash: choices.number() },
        archive: archive(choices),
        tables: (0..choices.below(5)).map(|_| mark(choices)).collect(),
    }
}

#[test]
fn manifest_round_trips_or_is_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let fixes_checksums = choices.flip();
        let manifest = manifest(&mut choices);
        let good = manifest.encode();
        assert_eq!(Manifest::decode(&good).as_ref(), Some(&manifest));
        let mut bytes = good.to_vec();
        choices.change(&mut bytes);
        if fixes_checksums && let Some((body, hash)) = bytes.split_last_chunk_mut::<8>() {
            *hash = payload_hash(body).to_le_bytes();
        }
        let bytes = Bytes::from(bytes);
        let (read, memory) = allocated(|| Manifest::decode(&bytes));
        assert!(memory.largest <= 4 * bytes.len() + 128, "{memory:?} of {} bytes", bytes.len());
        if let Some(read) = read {
            assert!(fixes_checksums || read == manifest);
            assert_eq!(read.encode(), bytes, "the encoding is canonical");
            let pieces = read.pieces();
            assert!(pieces.len() <= read.archive.sealed.len() + read.tables.len() + 2);
        }
    });
}

#[test]
fn archive_manifest_round_trips_or_is_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut bytes = archive(&mut choices).encode().to_vec();
        choices.change(&mut bytes);
        let bytes = Bytes::from(bytes);
        let (read, memory) = allocated(|| archive::ArchiveManifest::decode(bytes.clone()));
        assert!(memory.largest <= 4 * bytes.len() + 128, "{memory:?} of {} bytes", bytes.len());
        let Some(read) = read else { return };
        assert_eq!(read.encode(), bytes);
        // The offsets have no gaps and no duplicates.
        let ends = read.sealed.iter().map(|sealed| (sealed.first, sealed.last));
        let ends: Vec<_> = ends.chain([(read.tail.first, read.tail.last)]).collect();
        assert_eq!(ends[0].0, 1);
        assert!(ends.windows(2).all(|pair| pair[0].1 + 1 == pair[1].0), "{ends:?}");
    });
}

#[test]
fn checkpoint_round_trips_or_is_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let checkpoint = Checkpoint {
            incarnation: choices.number(),
            index: LogIndex { term: choices.number(), index: choices.number() },
            tables: (0..choices.below(5)).map(|_| TableName(choices.number())).collect(),
            archive: archive(&mut choices).encode(),
            engine: Bytes::copy_from_slice(choices.bytes(90)),
        };
        assert_eq!(Checkpoint::decode(checkpoint.encode()).as_ref(), Some(&checkpoint));
        let mut bytes = checkpoint.encode().to_vec();
        choices.change(&mut bytes);
        let bytes = Bytes::from(bytes);
        let (read, memory) = allocated(|| Checkpoint::decode(bytes.clone()));
        assert!(memory.largest <= 4 * bytes.len() + 128, "{memory:?} of {} bytes", bytes.len());
        if let Some(read) = read {
            assert_eq!(read.encode(), bytes);
        }
    });
}

#[test]
fn record_round_trips_or_is_rejected() {
    catga_fuzz::target!(3_000, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut effect = random_effect(&mut Random::new(choices.number()), SessionId(1));
        effect.conditions.clear();
        let place =
            |_| StreamLink { version: choices.number(), previous: Offset(choices.number()) };
        let links = effect.events.iter().map(place).collect();
        let record = Record::new(effect, links);
        assert_eq!(Record::decode(record.clone().encode()).as_ref(), Some(&record));
        let mut bytes = record.encode().to_vec();
        choices.change(&mut bytes);
        let bytes = Bytes::from(bytes);
        let (read, memory) = allocated(|| Record::decode(bytes.clone()));
        assert!(memory.largest <= 128 * bytes.len() + 1024, "{memory:?} of {} bytes", bytes.len());
        if let Some(read) = read {
            assert_eq!(Record::decode(read.clone().encode()), Some(read));
        }
    });
}
