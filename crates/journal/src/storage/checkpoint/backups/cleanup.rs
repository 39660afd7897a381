use catga_core::sorted::VecSet;

use super::store::{BackupStore, number};
use super::stored_piece::StoredPiece;
use crate::storage::segment::{AtPath, SegmentError};

/// The extension of an incomplete piece.
pub(super) const PART: &str = ".part";

impl BackupStore {
    /// Removes pieces of failed backups before the next one, since they may have filled the volume.
    pub(super) async fn remove_leftovers(&self, names: Vec<String>) {
        // The removal of a manifest that has listed them may not be durable yet.
        if !names.is_empty() && self.files.sync_dir(&self.dir).await.is_ok() {
            for name in names {
                // Only disk space is wasted. The clean-up after the backup reports it.
                let _ = self.remove(&self.pieces_dir().join(name));
            }
        }
    }

    /// Removes old backups of the journal `incarnation`, and files that no backup needs. The caller
    /// holds the lock, and no backup is in progress.
    pub(super) async fn clean_up(&self, incarnation: u64) -> Result<(), SegmentError> {
        self.remove_old(incarnation).await?;
        let mut named = VecSet::new();
        for number in self.numbers()? {
            // An unreadable manifest may list any piece, so none is removed.
            named.extend(self.read(number)?.stored.iter().copied());
        }
        let dir = self.pieces_dir();
        for name in self.list(&dir)? {
            if StoredPiece::of_name(&name).map_or(name.ends_with(PART), |it| !named.contains(&it)) {
                self.remove(&dir.join(name))?;
            }
        }
        for name in self.list(&self.dir)? {
            // The temporary file of an interrupted manifest.
            let of = name.strip_suffix(".new").map(|stem| format!("{stem}.backup"));
            if of.is_some_and(|manifest| number(&manifest).is_some()) {
                self.remove(&self.dir.join(name))?;
            }
        }
        Ok(())
    }

    /// Removes the manifests of old backups durably, before any of their pieces.
    async fn remove_old(&self, incarnation: u64) -> Result<(), SegmentError> {
        let Some(keep) = self.keep else { return Ok(()) };
        let (mut kept, mut old) = (0, Vec::new());
        for number in self.numbers()?.into_iter().rev() {
            match self.read(number) {
                Ok(backup) if backup.manifest.incarnation != incarnation => {}
                Ok(_) if kept < keep => kept += 1,
                Ok(_) => old.push(number),
                Err(error) if kept == keep && error.is_corruption() => old.push(number),
                // After another error it may be an intact backup of another journal.
                Err(_) => {}
            }
        }
        if kept < keep {
            return Ok(());
        }
        for number in old.into_iter().rev() {
            self.remove(&self.path(number))?;
        }
        self.files.sync_dir(&self.dir).await.at(&self.dir)
    }

    pub(super) fn list(&self, dir: &std::path::Path) -> Result<Vec<String>, SegmentError> {
        self.files.list(dir).at(dir)
    }

    fn remove(&self, path: &std::path::Path) -> Result<(), SegmentError> {
        self.files.remove(path).at(path)
    }
}
