//! Lets a new backup replace all earlier ones at once, for a store that needs only the newest.
//!
//! The caller deletes the objects that these functions name. Unlike a sweep, that leaves a running restore no day of
//! grace, so such a restore must begin again.

use std::sync::Arc;

use bytes::Bytes;
use catga_host::Files;

use super::store::{BackupStore, file_name};
use super::{Backup, BackupError, Backups, Which};

impl Backups {
    /// The name of the object with the manifest of the backup `number`.
    #[doc(hidden)]
    pub fn manifest_name(number: u64) -> String {
        file_name(number)
    }

    /// The backups with an intact manifest, newest first. Each has its [bookmark](super::WholeBackup::bookmark).
    ///
    /// # Errors
    /// On an I/O error.
    #[doc(hidden)]
    pub fn with_bookmarks(
        &self,
        files: &Arc<dyn Files>,
    ) -> Result<Vec<(Backup, Option<Bytes>)>, BackupError> {
        let store = BackupStore::new(files, self)?;
        let mut numbers = store.numbers()?.into_iter().rev();
        let mut backups = Vec::new();
        while let Some(manifest) = store.first_intact(&mut numbers)? {
            backups.push((manifest.backup(), manifest.bookmark));
        }
        Ok(backups)
    }

    /// Checks that the backup `number` can be restored. It reads every byte of the pieces that the backups after
    /// `known_upto` have stored, and only looks for the others. Blocks.
    ///
    /// # Errors
    /// On an I/O error, or when a piece is missing or corrupt. A corrupt piece is deleted, so that the next backup
    /// stores it again.
    ///
    /// # Cancel safety
    /// A corrupt piece may be deleted.
    #[doc(hidden)]
    pub async fn read_back(
        &self,
        files: &Arc<dyn Files>,
        number: u64,
        known_upto: u64,
    ) -> Result<(), BackupError> {
        let store = BackupStore::new(files, self)?;
        let manifest = store.read(number)?;
        let mut pieces = manifest.stored().collect::<Vec<_>>();
        pieces.retain(|piece| piece.born > known_upto);
        let mut corruption = None;
        for piece in pieces {
            match store.check_bytes(&piece) {
                Ok(()) => {}
                Err(error) if error.is_corruption() => {
                    store.delete(&piece.object()).await?;
                    corruption = Some(error);
                }
                Err(error) => return Err(error.into()),
            }
        }
        match corruption {
            Some(error) => Err(error.into()),
            None => self.whole(files, Which::Number(number)).map(drop),
        }
    }

    /// The names of the manifests before the backup `number`, corrupt ones included.
    ///
    /// # Errors
    /// On an I/O error.
    #[doc(hidden)]
    pub fn manifests_before(
        &self,
        files: &Arc<dyn Files>,
        number: u64,
    ) -> Result<Vec<String>, BackupError> {
        let numbers = BackupStore::new(files, self)?.numbers()?;
        Ok(numbers.into_iter().filter(|earlier| *earlier < number).map(file_name).collect())
    }

    /// The names of the pieces that the backups up to the number `upto` have stored, and that no manifest lists.
    /// Pieces of a number after the newest backup may belong to a running one.
    ///
    /// # Errors
    /// When a manifest cannot be read, since it may list any piece.
    #[doc(hidden)]
    pub fn unlisted_pieces(
        &self,
        files: &Arc<dyn Files>,
        upto: u64,
    ) -> Result<Vec<String>, BackupError> {
        let store = BackupStore::new(files, self)?;
        let mut unlisted = store.stored_pieces()?;
        unlisted.retain(|piece| piece.born <= upto);
        for number in store.numbers()? {
            for piece in store.read(number)?.stored() {
                unlisted.remove(&piece);
            }
        }
        Ok(unlisted.iter().map(|piece| piece.object()).collect())
    }
}
