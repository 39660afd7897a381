//! Verifies the files of backups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bytes::Bytes;
use catga_engine::{Engine, Limits};

use super::erased_lists;
use super::erased_people::{ERASED_PEOPLE, is_of_node};
use super::error::NAMED_MAX;
use super::manifest::BackupManifest;
use super::store::{BackupStore, ERASED, PIECES, is_neutral, number};
use super::stored_piece::StoredPiece;
use crate::FileReport;
use crate::storage::plural::counted_noun;
use crate::storage::segment::SegmentError;

/// The state of a piece, and the backups that need it.
#[derive(Default)]
struct CheckedPiece {
    fault: Option<String>,
    /// The first few of them.
    numbers: Vec<u64>,
    last: u64,
}

/// Verifies each piece and each file once, however many backups share it.
struct Verifier<'a> {
    store: &'a BackupStore,
    pieces: BTreeMap<StoredPiece, CheckedPiece>,
    /// The first pieces of the files whose contents were verified. Later states of the growing segment are verified by
    /// their hashes only, since each would read the whole segment again.
    files: BTreeSet<StoredPiece>,
    /// The pieces of the last engine of each journal, which the next backup of that journal may share.
    engines: BTreeMap<u64, BTreeMap<StoredPiece, Vec<u8>>>,
}

impl<'a> Verifier<'a> {
    fn new(store: &'a BackupStore) -> Self {
        Self { store, pieces: BTreeMap::new(), files: BTreeSet::new(), engines: BTreeMap::new() }
    }

    /// Reads and verifies the pieces of the engine of a backup, apart from those that are in memory. None if one of
    /// them is not intact. Fails only for an outage.
    fn read_engine(&mut self, backup: &BackupManifest) -> Result<Option<Bytes>, SegmentError> {
        let incarnation = backup.manifest.incarnation;
        let mut former = self.engines.remove(&incarnation).unwrap_or_default();
        let mut read = BTreeMap::<StoredPiece, Vec<u8>>::new();
        let pieces = engine_pieces(backup);
        for &stored in pieces {
            let is_faulty = self.pieces.get(&stored).is_some_and(|piece| piece.fault.is_some());
            if is_faulty || read.contains_key(&stored) {
                continue;
            }
            let bytes = match former.remove(&stored) {
                Some(bytes) => Ok(bytes),
                None => self.store.read_file(&[stored]),
            };
            let checked = bytes.map(|bytes| _ = read.insert(stored, bytes));
            self.note(stored, checked)?;
        }
        let parts: Option<Vec<&[u8]>> =
            pieces.iter().map(|stored| read.get(stored).map(Vec::as_slice)).collect();
        let engine = parts.map(|parts| Bytes::from(parts.concat()));
        self.engines.insert(incarnation, read);
        Ok(engine)
    }

    /// Verifies the pieces of a backup. Fails only for an outage.
    fn check(&mut self, backup: &BackupManifest) -> Result<(), SegmentError> {
        for stored in backup.stored() {
            if !self.pieces.contains_key(&stored) {
                self.note(stored, self.store.check_bytes(&stored))?;
            }
            let piece = self.pieces.entry(stored).or_default();
            if piece.last != backup.number && piece.numbers.len() < NAMED_MAX {
                piece.numbers.push(backup.number);
            }
            piece.last = backup.number;
        }
        // That would download a bucket twice. Its hashes cover bytes that were verified when they were stored.
        if self.store.is_directory() {
            for (piece, stored) in backup.pieces() {
                if self.files.insert(stored[0]) && self.are_intact(stored) {
                    self.note(stored[0], self.store.check_contents(&piece, stored))?;
                }
            }
        }
        Ok(())
    }

    fn note(
        &mut self,
        stored: StoredPiece,
        checked: Result<(), SegmentError>,
    ) -> Result<(), SegmentError> {
        match checked {
            Err(error) if self.store.is_outage(&error) => return Err(error),
            checked => self.pieces.entry(stored).or_default().fault = checked.err().map(describe),
        }
        Ok(())
    }

    fn are_intact(&self, pieces: &[StoredPiece]) -> bool {
        pieces
            .iter()
            .all(|stored| self.pieces.get(stored).is_some_and(|checked| checked.fault.is_none()))
    }
}

/// Verifies every byte of the backup `only`, or else of every backup. Reports each file once. Fails only for an outage.
pub(super) fn verify(
    store: &BackupStore,
    only: Option<u64>,
) -> Result<Vec<FileReport>, SegmentError> {
    let names = match unless_outage(store, store.names())? {
        Ok(names) => names,
        Err(error) => return Ok(vec![FileReport::new(store.dir.clone(), Err(error))]),
    };
    let mut verifier = Verifier::new(store);
    let mut reports = Vec::new();
    let mut most_erased = (0, 0);
    for name in names.iter().filter(|name| !is_neutral(name)) {
        if only.is_some() && number(name) != only {
            continue;
        }
        let path = store.dir.join(name);
        match number(name).map(|number| store.read_if_found(number)) {
            None => reports.push(stranger(store, name)?),
            Some(Ok(None)) => {}
            Some(Ok(Some(backup))) => {
                most_erased = most_erased.max((backup.erased, backup.number));
                let engine = verifier.read_engine(&backup)?;
                verifier.check(&backup)?;
                // An error in a piece is reported for that piece.
                let found = match engine {
                    Some(engine) if verifier.are_intact(engine_pieces(&backup)) => {
                        check_engine(store, &backup, &engine)
                    }
                    _ => Ok(()),
                };
                reports.push(FileReport::new(path, found.map(|()| described(&backup))));
            }
            Some(Err(error)) if store.is_outage(&error) => return Err(error),
            Some(Err(error)) => reports.push(FileReport::new(path, Err(error))),
        }
    }
    let is_listed = names.iter().any(|name| name == ERASED_PEOPLE || name == ERASED);
    reports.extend(erased_people(store, is_listed, most_erased)?);
    for name in names.iter().filter(|name| is_of_node(name)) {
        let found = unless_outage(store, erased_lists::read_one(store, name))?;
        let found =
            found.map(|list| counted_noun(list.unwrap_or_default().count(), "erased person"));
        reports.push(FileReport::new(store.dir.join(name), found));
    }
    reports.extend(needed_pieces(store, &verifier.pieces));
    if only.is_none() {
        reports.extend(other_pieces(store, &verifier.pieces)?);
    }
    Ok(reports)
}

/// Verifies the list of erased people, which had `expected` people at the backup `number`. None if
/// there is no list and none is needed.
fn erased_people(
    store: &BackupStore,
    is_listed: bool,
    (expected, number): (u64, u64),
) -> Result<Option<FileReport>, SegmentError> {
    if !is_listed && expected == 0 {
        return Ok(None);
    }
    let found = match unless_outage(store, erased_lists::read(store))?.map(|list| list.count()) {
        Ok(count) if count >= expected => Ok(counted_noun(count, "erased person")),
        Ok(_) => Err(format!(
            "is {}; it had {} at backup {number}, and earlier backups need it",
            if is_listed { "incomplete" } else { "missing" },
            counted_noun(expected, "erased person"),
        )),
        Err(error) => Err(error.to_string()),
    };
    Ok(Some(FileReport::new(erased_lists::path(store), found)))
}

/// The missing and corrupt pieces of one backup. For a bucket only the missing ones: the restore finds the others, so
/// that nothing is downloaded twice.
pub(super) fn faults(
    store: &BackupStore,
    backup: &BackupManifest,
) -> Result<Vec<FileReport>, SegmentError> {
    let report =
        |stored: &StoredPiece, fault: &str| FileReport::new(store.piece_path(stored), Err(fault));
    if !store.is_directory() {
        let found = store.stored_pieces()?;
        let missing = backup.stored().filter(|stored| !found.contains(stored));
        return Ok(missing.map(|stored| report(&stored, "is missing")).collect::<Vec<_>>());
    }
    let mut verifier = Verifier::new(store);
    verifier.check(backup)?;
    let checked = verifier.pieces.iter();
    Ok(checked
        .filter_map(|(stored, piece)| Some(report(stored, piece.fault.as_ref()?)))
        .collect::<Vec<_>>())
}

/// Reads the engine of a backup with intact pieces, and checks that it can be decoded.
pub(super) fn engine(
    store: &BackupStore,
    backup_manifest: &BackupManifest,
) -> Result<Bytes, SegmentError> {
    let engine = Bytes::from(store.read_file(engine_pieces(backup_manifest))?);
    check_engine(store, backup_manifest, &engine)?;
    Ok(engine)
}

fn engine_pieces(backup: &BackupManifest) -> &[StoredPiece] {
    backup.files.last().map_or(&[][..], Vec::as_slice)
}

fn check_engine(
    store: &BackupStore,
    backup: &BackupManifest,
    engine: &Bytes,
) -> Result<(), SegmentError> {
    let what = match Engine::restore(engine, Limits::default()) {
        Ok(engine) if engine.offset() == backup.manifest.offset() => return Ok(()),
        Ok(_) => "the offset of its engine differs from that of its history",
        Err(_) => "cannot decode the engine",
    };
    Err(SegmentError::Foreign { path: store.file_path(engine_pieces(backup)), what })
}

fn needed_pieces(
    store: &BackupStore,
    references: &BTreeMap<StoredPiece, CheckedPiece>,
) -> Vec<FileReport> {
    let mut reports = Vec::new();
    for (stored, CheckedPiece { fault, numbers, last }) in references {
        let of = match numbers[..] {
            [first, .., named] if named != *last => format!("{first} to {last}"),
            _ => numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        };
        let found = match fault {
            None => Ok(format!("{}, of backup {of}", counted_noun(stored.length, "byte"))),
            Some(fault) => Err(format!("{fault}; backup {of} needs it")),
        };
        reports.push(FileReport::new(store.piece_path(stored), found));
    }
    reports
}

fn other_pieces(
    store: &BackupStore,
    references: &BTreeMap<StoredPiece, CheckedPiece>,
) -> Result<Vec<FileReport>, SegmentError> {
    let mut reports = Vec::new();
    let dir = store.pieces_dir();
    match unless_outage(store, store.list(PIECES))? {
        Ok(names) => {
            let is_referenced = |name: &String| {
                StoredPiece::of_name(name).is_some_and(|stored| references.contains_key(&stored))
            };
            let others = names.into_iter().filter(|name| !is_referenced(name));
            reports.extend(others.map(|name| superfluous(dir.join(name))));
        }
        Err(error) => reports.push(FileReport::new(dir, Err(error))),
    }
    Ok(reports)
}

/// Fails for an outage, which says nothing about the file.
fn unless_outage<T>(
    store: &BackupStore,
    read: Result<T, SegmentError>,
) -> Result<Result<T, SegmentError>, SegmentError> {
    match read {
        Err(error) if store.is_outage(&error) => Err(error),
        read => Ok(read),
    }
}

fn described(backup_manifest: &BackupManifest) -> String {
    let backup = backup_manifest.backup();
    let of = match &*backup.cluster {
        "" => format!("node `{}`", backup.node),
        cluster => format!("cluster `{cluster}`, by node `{}`", backup.node),
    };
    let position = backup.position;
    let at = backup.at;
    let pieces = counted_noun(backup.pieces, "piece");
    format!("{of}, position {position}, {at}, {pieces} of {}", counted_noun(backup.bytes, "byte"))
}

/// Describes a name beside the manifests that these backups do not use. An operator may delete what is superfluous,
/// so a folder never is: the launcher puts the backups of further shards there.
fn stranger(store: &BackupStore, name: &str) -> Result<FileReport, SegmentError> {
    let path = store.dir.join(name);
    if store.folder(name)?.is_none() {
        return Ok(superfluous(path));
    }
    let found = "not verified: a folder of its own, such as the backups of another shard";
    Ok(FileReport::new(path, Ok::<_, String>(found.to_owned())))
}

fn superfluous(path: PathBuf) -> FileReport {
    FileReport::new(path, Ok::<_, String>("superfluous: no backup needs it".to_owned()))
}

fn describe(error: SegmentError) -> String {
    match &error {
        SegmentError::Io { path, .. } if error.is_not_found() => {
            format!("{} is missing", path.display())
        }
        _ => error.to_string(),
    }
}
