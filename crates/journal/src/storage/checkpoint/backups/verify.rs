//! Verifies the files of backups.
//!
//! Only the tools call this code. With `#[inline]` their crate compiles it, which a debug build does not optimize.

use std::path::PathBuf;

use catga_core::sorted::VecMap;
use catga_engine::{Engine, Limits};
use catga_host::Open;

use super::erased_people::{ERASED_PEOPLE, ErasedPeople, is_of_node};
use super::manifest::BackupManifest;
use super::store::{BackupStore, is_neutral, number};
use super::stored_piece::StoredPiece;
use crate::FileReport;
use crate::gather::Gather;
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::checkpoint::partial_piece::read_all;
use crate::storage::plural::counted_noun;
use crate::storage::segment::{AtPath, SegmentError};

/// The backups that need a piece, each with its description of it.
type PieceReferences = VecMap<StoredPiece, Vec<(u64, Piece)>>;

/// Verifies every byte of every backup. Reports each file once.
#[inline]
pub(super) fn verify(store: &BackupStore) -> Vec<FileReport> {
    let mut reports = Vec::new();
    let mut references = PieceReferences::new();
    let names = match store.list(&store.dir) {
        Ok(names) => names,
        Err(error) => return vec![FileReport::new(store.dir.clone(), Err(error))],
    };
    let mut records = Vec::new();
    for name in names.iter().filter(|name| !is_neutral(name)) {
        let path = store.dir.join(name);
        let Some(number) = number(name) else {
            reports.push(superfluous(path));
            continue;
        };
        match store.read(number) {
            Ok(backup_manifest) => records.push((path, backup_manifest)),
            Err(error) => reports.push(FileReport::new(path, Err(error))),
        }
    }
    let is_listed = names.iter().any(|name| name == ERASED_PEOPLE);
    let most_erased = records.iter().map(|(_, backup)| (backup.erased, backup.number)).max();
    reports.extend(erased_people(store, is_listed, most_erased.unwrap_or_default()));
    for path in names.iter().filter(|name| is_of_node(name)).map(|name| store.dir.join(name)) {
        let found = ErasedPeople::read_file(&*store.files, &path);
        reports
            .push(FileReport::new(path, found.map(|it| counted_noun(it.count(), "erased person"))));
    }
    for (_, backup_manifest) in &records {
        for (piece, stored) in backup_manifest.pieces() {
            references.entry(stored).or_default().push((backup_manifest.number, piece));
        }
    }
    let pieces = pieces(store, &references);
    for (path, backup_manifest) in records {
        let is_intact = |stored: &StoredPiece| {
            let path = store.piece_path(stored);
            pieces.iter().any(|report| report.path == path && report.found.is_ok())
        };
        // An error in a piece is reported for that piece.
        let found = match backup_manifest.stored.last().is_some_and(is_intact) {
            true => engine(store, &backup_manifest).map(drop),
            false => Ok(()),
        };
        reports.push(FileReport::new(path, found.map(|()| described(&backup_manifest))));
    }
    reports.extend(pieces);
    reports
}

/// Verifies the list of erased people, which had `expected` people at the backup `number`. None if
/// there is no list and none is needed.
#[inline]
fn erased_people(
    store: &BackupStore,
    is_listed: bool,
    (expected, number): (u64, u64),
) -> Option<FileReport> {
    if !is_listed && expected == 0 {
        return None;
    }
    let found = match ErasedPeople::read(&*store.files, &store.dir).map(|list| list.count()) {
        Ok(count) if count >= expected => Ok(counted_noun(count, "erased person")),
        Ok(_) => Err(format!(
            "is {}; it had {} at backup {number}, and earlier backups need it",
            if is_listed { "incomplete" } else { "missing" },
            counted_noun(expected, "erased person"),
        )),
        Err(error) => Err(error.to_string()),
    };
    Some(FileReport::new(store.dir.join(ERASED_PEOPLE), found))
}

/// The missing and corrupt pieces of one backup.
#[inline]
pub(super) fn faults(store: &BackupStore, backup_manifest: &BackupManifest) -> Vec<FileReport> {
    let pieces = backup_manifest.pieces();
    let checked = pieces.iter().map(|(piece, stored)| (stored, store.check(piece, stored)));
    let wrong = checked.filter_map(|(stored, checked)| Some((stored, checked.err()?)));
    let report = |(stored, error): (&StoredPiece, SegmentError)| {
        FileReport::new(store.piece_path(stored), Err(describe(error)))
    };
    wrong.map(report).gather()
}

/// Reads the engine of a backup with intact pieces, and checks that it can be decoded.
#[inline]
pub(super) fn engine(
    store: &BackupStore,
    backup_manifest: &BackupManifest,
) -> Result<bytes::Bytes, SegmentError> {
    let path =
        backup_manifest.stored.last().map_or_else(PathBuf::new, |stored| store.piece_path(stored));
    let file = store.files.open(&path, Open::Read).at(&path)?;
    let engine = read_all(&*file, &path, backup_manifest.manifest.engine.length)?;
    let restored = Engine::restore(&engine, Limits::default());
    match restored.map(|engine| engine.offset() == backup_manifest.manifest.offset()) {
        Ok(true) => Ok(engine),
        Ok(false) => {
            let what = "the offset of its engine differs from that of its history";
            Err(SegmentError::Foreign { path, what })
        }
        Err(_) => Err(SegmentError::Foreign { path, what: "cannot decode the engine" }),
    }
}

#[inline]
fn pieces(store: &BackupStore, references: &PieceReferences) -> Vec<FileReport> {
    let mut reports = Vec::new();
    for (stored, references) in references {
        let mut checked = Ok(());
        let mut checked_pieces: Vec<&Piece> = Vec::new();
        for (_, piece) in references {
            // Consecutive backups mostly describe a piece identically, so it is verified only once.
            if checked.is_ok() && !checked_pieces.contains(&piece) {
                checked = store.check(piece, stored);
                checked_pieces.push(piece);
            }
        }
        let numbers = references.iter().map(|(number, _)| number.to_string()).gather();
        let of = numbers.join(", ");
        let found = match checked {
            Ok(()) => Ok(format!("{}, of backup {of}", counted_noun(stored.length, "byte"))),
            Err(error) => Err(format!("{}; backup {of} needs it", describe(error))),
        };
        reports.push(FileReport::new(store.piece_path(stored), found));
    }
    let dir = store.pieces_dir();
    match store.list(&dir) {
        Ok(names) => {
            let is_referenced = |name: &String| {
                StoredPiece::of_name(name).is_some_and(|stored| references.contains_key(&stored))
            };
            let others = names.into_iter().filter(|name| !is_referenced(name));
            reports.extend(others.map(|name| superfluous(dir.join(name))));
        }
        Err(error) => reports.push(FileReport::new(dir, Err(error))),
    }
    reports
}

#[inline]
fn described(backup_manifest: &BackupManifest) -> String {
    let backup = backup_manifest.backup();
    let of = match &*backup.cluster {
        "" => format!("node `{}`", backup.node),
        cluster => format!("cluster `{cluster}`, by node `{}`", backup.node),
    };
    let (position, at, pieces) = (backup.position, backup.at, counted_noun(backup.pieces, "piece"));
    format!("{of}, position {position}, {at}, {pieces} of {}", counted_noun(backup.bytes, "byte"))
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
