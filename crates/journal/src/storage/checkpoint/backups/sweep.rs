//! Deletes the pieces that no manifest lists.
//!
//! In a directory, the lock keeps backups and restores away. A bucket has none, and relies on two rules:
//!
//! - A backup lists only pieces of the backup before it, and pieces with its own number in their names. So once a
//!   number is taken, no backup lists or writes an unlisted piece of that number again, however long anyone stalls.
//! - A piece is deleted only if it was also unlisted a day ago, so that a running restore keeps its pieces. The object
//!   `unused` has these times. Its loss only delays deletions.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::Timestamp;
use prost::Message;

use super::BackupError;
use super::add::CancelCheck;
use super::catalog::Catalog;
use super::cleanup::DAY_MS;
use super::store::{BackupStore, PIECES, UNUSED, number};
use super::stored_piece::StoredPiece;
use crate::storage::segment::{AtPath, FileKind, SegmentError};

/// The extension of the files that an interrupted backup from before engine version 6 has left.
const PART: &str = ".part";

#[derive(Clone, PartialEq, Message)]
struct UnusedMessage {
    /// When each piece was first found unlisted, by its name.
    #[prost(btree_map = "string, uint64", tag = "1")]
    since_ms: BTreeMap<String, u64>,
}

/// True if a backup at `now` sweeps. A sweep reads all manifests, so frequent backups share one.
pub(super) fn is_due(store: &BackupStore, before: &Catalog, now: Timestamp) -> bool {
    if store.is_directory() && (before.has_few() || !store.options.is_thinned) {
        return true;
    }
    let period_ms = if store.is_directory() { DAY_MS / 24 } else { DAY_MS / 2 };
    let last = before.newest_first().next();
    last.is_none_or(|last| last.at_ms / period_ms != now.as_millis() / period_ms)
}

/// Sweeps after the backup `newest`.
pub(super) async fn run(
    store: &BackupStore,
    newest: u64,
    now_ms: u64,
    check_cancelled: CancelCheck<'_>,
) -> Result<(), BackupError> {
    let mut unlisted = unlisted(store, check_cancelled)?;
    if store.is_directory() {
        return Ok(sweep_directory(store, &unlisted).await?);
    }
    let before = store.read_cache::<UnusedMessage>(UNUSED)?;
    let mut unused = UnusedMessage::default();
    // Later pieces belong to a running backup.
    unlisted.retain(|piece| piece.born <= newest);
    for piece in unlisted {
        check_cancelled()?;
        let since_ms = before.since_ms.get(&piece.name()).copied().unwrap_or(now_ms).min(now_ms);
        if now_ms - since_ms >= DAY_MS {
            store.delete(&piece.object()).await?;
        } else {
            unused.since_ms.insert(piece.name(), since_ms);
        }
    }
    if unused != before {
        store.put_frame(UNUSED, FileKind::Backup, &unused.encode_to_vec()).await?;
    }
    Ok(())
}

/// The stored pieces that no manifest lists. Fails if one cannot be read, since it may list any piece.
fn unlisted(
    store: &BackupStore,
    check_cancelled: CancelCheck<'_>,
) -> Result<BTreeSet<StoredPiece>, BackupError> {
    let mut unlisted = store.stored_pieces()?;
    let mut read_upto = None;
    let mut is_complete = false;
    while !is_complete {
        is_complete = true;
        let mut numbers = store.numbers()?;
        numbers.retain(|number| Some(*number) > read_upto);
        for number in numbers {
            check_cancelled()?;
            match store.read_if_found(number)? {
                Some(manifest) => manifest.stored().for_each(|piece| _ = unlisted.remove(&piece)),
                // A newer backup has removed it, and may share its pieces.
                None => is_complete = false,
            }
            read_upto = Some(number);
        }
    }
    Ok(unlisted)
}

/// Also removes the files of interrupted writes. No removal needs to be durable.
async fn sweep_directory(
    store: &BackupStore,
    unlisted: &BTreeSet<StoredPiece>,
) -> Result<(), SegmentError> {
    if !unlisted.is_empty() {
        // The removal of a manifest that has listed them may not be durable yet.
        store.files.sync_dir(&store.dir).await.at(&store.dir)?;
    }
    let remove = |path: std::path::PathBuf| store.files.remove(&path).at(&path);
    for name in store.list(PIECES)? {
        let is_unfinished = name.ends_with(PART) || name.ends_with(".new");
        if StoredPiece::of_name(&name).map_or(is_unfinished, |piece| unlisted.contains(&piece)) {
            remove(store.pieces_dir().join(name))?;
        }
    }
    for name in store.names()? {
        let of = name.strip_suffix(".new").map(|stem| format!("{stem}.backup"));
        if of.is_some_and(|manifest| number(&manifest).is_some()) {
            remove(store.dir.join(name))?;
        }
    }
    Ok(())
}
