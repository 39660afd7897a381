//! Backups: copies of a replica's checkpoints in one directory, outside of any node.
//!
//! ```text
//! lock              locked while a backup is added or restored
//! 00000001.backup   the manifest of one backup; written last
//! pieces/           the pieces of all backups, each stored once, named by hash and length
//! erased-people     the people whose data a restore erases again
//! erased-since-HASH those whom one node has seen erased after a backup
//! ```
//!
//! A backup is a snapshot for another node: a [manifest](super::Manifest) and its pieces. Sealed
//! history segments never change, so backups share them, and each copies only new pieces. A file is
//! trusted only after its length and hash were verified. A corrupt one is copied again.

mod add;
mod backup;
mod cleanup;
mod effects;
mod erased_people;
mod error;
mod journals;
mod manifest;
mod restore;
mod restore_point;
mod store;
mod stored_piece;
mod verify;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::Files;

use crate::FileReport;
use crate::storage::segment::AtPath;

pub(crate) use self::add::BackupOrigin;
pub use self::backup::{Backup, ParseWhichError, Which};
pub use self::erased_people::ErasedPeople;
pub use self::error::BackupError;
pub use self::restore::WholeBackup;
pub use self::restore_point::RestorePoint;
pub(crate) use self::store::BackupStore;

/// A directory of backups, and the number of backups to keep.
///
/// ```
/// use catga_journal::Backups;
///
/// let all = Backups::new("/backups/shop");
/// let of_a_week = Backups::new("/backups/shop").keep(7);
/// assert_eq!(all.dir(), of_a_week.dir());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backups {
    dir: PathBuf,
    keep: Option<usize>,
    erased: ErasedPeople,
    pub(crate) restore_point: Option<RestorePoint>,
}

impl Backups {
    /// The backups in `dir`, which the first backup creates.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), keep: None, erased: ErasedPeople::default(), restore_point: None }
    }

    /// Keeps only the newest `newest` readable backups, at least one. Older ones are removed after
    /// each new backup. By default all are kept.
    ///
    /// Backups of another journal, such as those from before a restore, are neither counted nor
    /// removed.
    #[must_use]
    pub fn keep(mut self, newest: usize) -> Self {
        self.keep = Some(newest.max(1));
        self
    }

    /// Uses another directory with the same options.
    #[doc(hidden)]
    #[must_use]
    pub fn with_dir(self, dir: PathBuf) -> Self {
        Self { dir, ..self }
    }

    /// Adds `erased` to the list beside the backups, before the next backup is complete.
    #[doc(hidden)]
    #[must_use]
    pub fn with_erased(mut self, erased: ErasedPeople) -> Self {
        self.erased = erased;
        self
    }

    /// Gives a backup that ends at `point` the incarnation from before that restore, which its journal has not
    /// recorded yet. It removes no backups, since earlier ones of that incarnation may have later effects.
    #[doc(hidden)]
    #[must_use]
    pub fn with_restore_point(self, point: RestorePoint) -> Self {
        Self { restore_point: Some(point), keep: None, ..self }
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// True if `dir` contains backups, and is not the directory of a node.
    ///
    /// # Errors
    /// When it cannot be listed.
    pub fn are_in(files: &dyn Files, dir: &Path) -> std::io::Result<bool> {
        Ok(store::are_backups(&files.list(dir)?))
    }

    /// True if `dir` has the manifest of a backup, so that it must not become the directory of a node.
    #[doc(hidden)]
    pub fn has_manifest_in(files: &dyn Files, dir: &Path) -> bool {
        files.list(dir).is_ok_and(|names| names.iter().any(|name| store::number(name).is_some()))
    }

    /// Creates the directory if it is missing. True if it contains backups.
    ///
    /// # Errors
    /// When it cannot be created or listed, or contains other data.
    ///
    /// # Cancel safety
    /// The directory may be created.
    #[doc(hidden)]
    pub async fn prepare(&self, files: &Arc<dyn Files>) -> Result<bool, BackupError> {
        BackupStore::make(files, self).await?;
        Ok(Self::are_in(&**files, &self.dir).at(&self.dir)?)
    }

    /// Logs a warning if the directory has backups that are not of the journal `incarnation`.
    #[doc(hidden)]
    pub fn warn_of_other_journals(&self, files: &Arc<dyn Files>, incarnation: u64) {
        if let Ok(store) = BackupStore::open(files, &self.dir) {
            store.warn_of_other_journals(incarnation);
        }
    }

    /// Lists the backups by number, oldest first, with an error for each manifest that cannot be
    /// read. Reads only the manifests; use [`verify`](Self::verify) for the pieces.
    ///
    /// # Errors
    /// When the directory does not contain backups.
    #[inline]
    pub fn list(
        &self,
        files: &Arc<dyn Files>,
    ) -> Result<BTreeMap<u64, Result<Backup, BackupError>>, BackupError> {
        let store = BackupStore::open(files, &self.dir)?;
        let mut list = BTreeMap::new();
        for number in store.numbers()? {
            list.insert(number, store.read(number).map(|it| it.backup()).map_err(Into::into));
        }
        Ok(list)
    }

    /// Reads every byte, and reports for each file its contents, or that it is corrupt, missing or
    /// superfluous. Changes nothing.
    ///
    /// # Errors
    /// When the directory does not contain backups, or a backup is being made there.
    #[inline]
    pub fn verify(&self, files: &Arc<dyn Files>) -> Result<Vec<FileReport>, BackupError> {
        let store = BackupStore::open(files, &self.dir)?;
        let _lock = store.lock_if_any()?;
        Ok(verify::verify(&store))
    }

    /// Verifies every byte of one backup.
    ///
    /// # Errors
    /// When the backup does not exist, or any of its files is missing or corrupt; the error lists them all. Also when
    /// the list of erased people lacks people who were erased after the backup.
    #[inline]
    pub fn whole(&self, files: &Arc<dyn Files>, which: Which) -> Result<WholeBackup, BackupError> {
        WholeBackup::read(BackupStore::open(files, &self.dir)?, which)
    }
}

impl<P: Into<PathBuf>> From<P> for Backups {
    fn from(dir: P) -> Self {
        Self::new(dir)
    }
}
