//! Reads the effects of one backup in place, without its forgotten events.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use catga_vocabulary::{Offset, Position};
use sha2::{Digest, Sha256};

use super::manifest::BackupManifest;
use super::store::BackupStore;
use crate::storage::archive::read_segment;
use crate::storage::checkpoint::dump::dumped;
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::record::Record;
use crate::storage::segment::{FileKind, SegmentError, SegmentReader};
use crate::{DumpedEffect, KeptFrom};

pub(super) fn read(
    store: &BackupStore,
    backup: &BackupManifest,
    mut each: impl FnMut(DumpedEffect) -> bool,
) -> Result<(), SegmentError> {
    let incarnation = backup.manifest.incarnation;
    let marks = marks(store, backup)?;
    records(store, backup, |path, offset, bytes| {
        let position = Position { incarnation, partition: 0, offset };
        let mut effect = dumped(Record::decode_in(path, bytes)?, position);
        if !marks.is_empty() {
            effect.events.retain(|event| {
                marks.get(&hashed(event.meta.stream.as_str())) <= Some(&event.meta.version)
            });
        }
        Ok(each(effect))
    })
}

/// The first kept version of each stream that has a mark, by the hash of its name.
fn marks(
    store: &BackupStore,
    backup: &BackupManifest,
) -> Result<BTreeMap<u128, u64>, SegmentError> {
    let mut marks = BTreeMap::new();
    let read = records(store, backup, |path, _, bytes| {
        if bytes.windows(KeptFrom::PREFIX.len()).any(|part| part == KeptFrom::PREFIX.as_bytes()) {
            for write in Record::decode_in(path, bytes)?.effect.records {
                let mark = write.value.and_then(|value| KeptFrom::of_record(&write.key, &value));
                marks.extend(mark.map(|(stream, kept)| (hashed(stream), kept.version)));
            }
        }
        Ok(true)
    });
    match read {
        Err(error) if store.is_outage(&error) => Err(error),
        // The pass over the effects reports the same error, after the effects before it.
        _ => Ok(marks),
    }
}

/// Hashes a stream name, to save memory.
fn hashed(stream: &str) -> u128 {
    Sha256::digest(stream).iter().take(16).fold(0, |hash, byte| hash << 8 | u128::from(*byte))
}

/// Passes the records of a backup to `each`, with their files, until that returns false.
fn records(
    store: &BackupStore,
    backup: &BackupManifest,
    mut each: impl FnMut(&Path, Offset, Bytes) -> Result<bool, SegmentError>,
) -> Result<(), SegmentError> {
    for (piece, stored) in backup.pieces() {
        // Segments are listed in the order of their records.
        let (range, hash) = match piece {
            Piece::Sealed(sealed) => ((sealed.first, sealed.last), sealed.hash),
            Piece::Tail(tail) => ((tail.first, tail.last), tail.hash),
            Piece::Table(_) | Piece::Engine(_) => continue,
        };
        let path = store.file_path(stored);
        let reader = SegmentReader::of(store.open_file(stored), &path, FileKind::History)?;
        if !read_segment(&reader, range, hash, &mut |offset, bytes| each(&path, offset, bytes))? {
            break;
        }
    }
    Ok(())
}
