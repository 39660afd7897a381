//! Backups: copies of a replica's checkpoints in one directory or bucket, outside of any node.
//!
//! ```text
//! lock              in a directory: locked while a backup is added or restored
//! 00000001.backup   the manifest of one backup; written last
//! pieces/           the pieces of all backups, each stored once, named by hash and length
//! erased-people     the people whose data a restore erases again
//! erased-since-HASH those whom one node has seen erased after a backup
//! erased/           in a bucket: both of these
//! decisions         the journals that were replaced, and the backup that a journal may lack
//! found-anyway      exists while nodes start with that option
//! catalog, unused   caches: the times of the backups, and of the pieces that none lists
//! probe             in a bucket: tests conditional writes
//! ```
//!
//! A backup is a snapshot for another node: a [manifest](super::Manifest) and its pieces. Sealed
//! history segments never change, so backups share them, and each copies only new pieces. A file is
//! trusted only after its length and hash were verified. A corrupt one is copied again.
//!
//! The state of the engine is cut into pieces by its content, since each message moves its queue of recent messages.

mod add;
mod ancestry;
mod backup;
mod catalog;
mod cleanup;
mod effects;
mod erased_lists;
mod erased_people;
mod error;
mod expiry;
mod journals;
mod manifest;
mod restore;
mod restore_point;
mod retrying;
mod store;
mod stored_piece;
mod survey;
mod sweep;
mod upload;
mod verify;

#[cfg(test)]
mod fuzz;

use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use bytes::Bytes;
use catga_host::{File, Files};

use self::catalog::Catalog;
use self::cleanup::Keep;
use self::retrying::Retrying;
use crate::{DumpedEffect, FileReport, LogIndex, Objects};

pub(crate) use self::add::{AddedBackup, BackupOrigin};
pub use self::ancestry::Ancestry;
pub use self::backup::{Backup, ParseWhichError, Which};
pub use self::erased_lists::ListedErasures;
pub use self::erased_people::ErasedPeople;
pub use self::error::BackupError;
pub use self::restore::WholeBackup;
pub use self::restore_point::RestorePoint;
pub(crate) use self::store::BackupStore;
pub use self::survey::{Replacement, Survey};

/// The most requests that a list has open at a bucket.
const READERS_MAX: usize = 16;

/// A directory or a bucket of backups, and which backups to keep. Functions that take [`Files`] block.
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
    keep: Option<Keep>,
    removes_former: bool,
    erased: ErasedPeople,
    pub(crate) restore_point: Option<RestorePoint>,
    objects: Option<Shared<dyn Objects>>,
    is_thinned: bool,
    holds_jobs: bool,
    insists: bool,
    /// The [family](Ancestry::family) of the journal that makes the next backup.
    family: Option<u64>,
    /// True if the next backup must not end before the newest one of its journal.
    only_advances: bool,
    attached: Vec<(String, Shared<dyn File>)>,
    lacking: Vec<String>,
    /// The views whose last complete backup is not removed.
    incomplete: Vec<String>,
    progress: Option<Shared<Progress>>,
    /// The folders that other shards may have in this directory.
    folders_of_shards: Vec<String>,
}

type Progress = dyn Fn(u64, u64) + Send + Sync;

/// An option that equals only its clones, so that [`Backups`] has the traits of plain data.
struct Shared<T: ?Sized>(AssertUnwindSafe<Arc<T>>);

/// The backups by number, with an error for each manifest that cannot be read.
type Listed = BTreeMap<u64, Result<Backup, BackupError>>;

impl Backups {
    /// The backups in `dir`, which the first backup creates.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            keep: None,
            removes_former: false,
            erased: ErasedPeople::default(),
            restore_point: None,
            objects: None,
            is_thinned: false,
            holds_jobs: false,
            insists: false,
            family: None,
            only_advances: false,
            attached: Vec::new(),
            lacking: Vec::new(),
            incomplete: Vec::new(),
            progress: None,
            folders_of_shards: Vec::new(),
        }
    }

    /// Stores the backups in `objects`, such as a bucket. [`dir`](Self::dir) then only names them in messages.
    #[must_use]
    pub fn in_objects(self, objects: Arc<dyn Objects>) -> Self {
        Self { objects: Some(Shared::new(objects)), ..self }
    }

    /// The store of [`in_objects`](Self::in_objects); none for a directory.
    pub fn objects(&self) -> Option<&Arc<dyn Objects>> {
        self.objects.as_ref().map(Shared::get)
    }

    /// Keeps each backup for a day, and then the last one of each day in UTC. Removes only backups of the same journal
    /// that were made with this option. [`keep`](Self::keep) overrides it.
    #[must_use]
    pub fn thinned(self) -> Self {
        Self { is_thinned: true, ..self }
    }

    /// Adds a file to the next backup, which sends only its changed parts. It must not change until that backup ends.
    #[must_use]
    pub fn attach(mut self, name: impl Into<String>, file: Arc<dyn File>) -> Self {
        self.attached.push((name.into(), Shared::new(file)));
        self
    }

    /// Allows a first backup although the directory has folders with these `names`.
    ///
    /// The first shard of `Shards::placed` keeps the directory that it had as a single application. The other shards
    /// have their folders in that directory, and may create them before the first shard has made a backup.
    #[doc(hidden)]
    #[must_use]
    pub fn beside_shards(self, names: Vec<String>) -> Self {
        Self { folders_of_shards: names, ..self }
    }

    /// Adds `views` to [`Backup::lacking`] of the next backup.
    #[doc(hidden)]
    #[must_use]
    pub fn lacking(mut self, views: Vec<String>) -> Self {
        self.lacking.extend(views);
        self
    }

    /// Lets the next backup spare the newest old one that does not name `view` in [`Backup::lacking`].
    #[doc(hidden)]
    #[must_use]
    pub fn keeping_complete(mut self, view: String) -> Self {
        self.incomplete.push(view);
        self
    }

    /// Calls `report` during a restore, with the bytes that are restored and those of the whole backup.
    #[must_use]
    pub fn on_progress(self, report: impl Fn(u64, u64) + Send + Sync + 'static) -> Self {
        let report: Arc<Progress> = Arc::new(report);
        Self { progress: Some(Shared::new(report)), ..self }
    }

    /// Keeps only the newest `newest` readable backups, at least one. Older ones are removed after
    /// each new backup.
    ///
    /// By default all are kept, unless people are erased: older backups have their keys. From 30 days after the first
    /// erasure, the default is to [keep each backup for](Self::keep_for) 30 days.
    ///
    /// Backups of another journal, such as those from before a restore, are neither counted nor
    /// removed. If such a journal has made backups at the same time as this one, one more backup
    /// is kept, from which a restore [notices that](BackupError::Ambiguous).
    #[must_use]
    pub fn keep(mut self, newest: usize) -> Self {
        self.keep = Some(Keep::Newest(newest.max(1)));
        self
    }

    /// Removes the backups that are older than `age` after each new backup, which itself always stays. It replaces
    /// [`keep`](Self::keep). Younger backups are still [thinned](Self::thinned).
    ///
    /// A node also removes the old backups of the journals that its own has replaced, once its restored jobs are
    /// resumed. A gap between two backups that is longer than `age` does not count, since it may be a wrong clock.
    ///
    /// A journal never removes the backups of an older one that has run beside it.
    #[must_use]
    pub fn keep_for(self, age: Duration) -> Self {
        Self { keep: Some(Keep::For(age)), ..self }
    }

    /// Lets [`keep_for`](Self::keep_for) remove the backups of former journals. A copy for tests must not.
    #[doc(hidden)]
    #[must_use]
    pub fn removing_former_journals(self) -> Self {
        Self { removes_former: true, ..self }
    }

    /// Sets [`Backup::holds_jobs`] of the next backup.
    #[doc(hidden)]
    #[must_use]
    pub fn holding_jobs(self) -> Self {
        Self { holds_jobs: true, ..self }
    }

    /// Uses another directory with the same options.
    #[doc(hidden)]
    #[must_use]
    pub fn with_dir(self, dir: PathBuf) -> Self {
        let objects = if dir == self.dir { self.objects } else { None };
        Self { objects, dir, ..self }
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
        Self { restore_point: Some(point), keep: Some(Keep::ALL), is_thinned: false, ..self }
    }

    /// True if `dir` is an address such as `s3://bucket`, which must not become a local directory.
    #[doc(hidden)]
    pub fn is_url(dir: &Path) -> bool {
        let dir = dir.to_string_lossy();
        dir.starts_with("s3//")
            || dir.split_once(':').is_some_and(|(scheme, rest)| {
                scheme.eq_ignore_ascii_case("s3")
                    || (rest.starts_with("//") && !scheme.contains('/'))
            })
    }

    /// The directory, or the address of the bucket.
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

    /// As [`are_in`](Self::are_in), also for a bucket.
    ///
    /// # Errors
    /// When it cannot be listed.
    pub fn exist(&self, files: &Arc<dyn Files>) -> Result<bool, BackupError> {
        Ok(store::are_backups(&BackupStore::new(files, self)?.names()?))
    }

    /// The newest backup whose manifest is intact; none also if the directory is missing. Reads no older manifest.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn newest(&self, files: &Arc<dyn Files>) -> Result<Option<Backup>, BackupError> {
        let store = BackupStore::new(files, self)?;
        let numbers = match store.numbers() {
            Err(error) if error.is_not_found() => return Ok(None),
            numbers => numbers?,
        };
        Ok(store.first_intact(&mut numbers.into_iter().rev())?.map(|manifest| manifest.backup()))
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
        BackupStore::make(files, self).await?.check_conditions().await?;
        self.exist(files)
    }

    /// Reads every byte, and reports for each file its contents, or that it is corrupt, missing or
    /// superfluous. Changes nothing. It repeats its reads while a bucket is unavailable.
    ///
    /// # Errors
    /// When the directory does not contain backups, or a backup is being made there.
    pub fn verify(&self, files: &Arc<dyn Files>) -> Result<Vec<FileReport>, BackupError> {
        let store = BackupStore::open(files, &self.retrying())?;
        let _lock = store.lock_if_any()?;
        Ok(verify::verify(&store, None)?)
    }

    /// As [`verify`](Self::verify), for the files of one backup and the lists of erased people.
    ///
    /// # Errors
    /// As for [`verify`](Self::verify), and when the backup does not exist.
    pub fn verify_one(
        &self,
        files: &Arc<dyn Files>,
        which: Which,
    ) -> Result<Vec<FileReport>, BackupError> {
        let store = BackupStore::open(files, &self.retrying())?;
        let _lock = store.lock_if_any()?;
        Ok(verify::verify(&store, Some(store.find_number(which)?))?)
    }

    /// Verifies every byte of one backup. In a bucket it checks only that the files exist, and the restore verifies
    /// them while it downloads them. Both repeat their reads while the bucket is unavailable.
    ///
    /// # Errors
    /// When the backup does not exist, or any of its files is missing or corrupt; the error lists them all. Also when
    /// the list of erased people lacks people who were erased after the backup, and when only a number can select the
    /// backup, since the directory is [ambiguous](BackupError::Ambiguous).
    pub fn whole(&self, files: &Arc<dyn Files>, which: Which) -> Result<WholeBackup, BackupError> {
        WholeBackup::read(BackupStore::open(files, &self.retrying())?, which)
    }

    /// Passes every effect of one backup to `each`, in order, until that returns false. Events that were forgotten at
    /// the time of the backup are left out. Reads and verifies the history in place. Changes nothing.
    ///
    /// # Errors
    /// When the backup does not exist, its history is corrupt, or a backup is being made there. The effects before the
    /// error are correct, but may include forgotten events whose marks are in the corrupt part.
    pub fn effects(
        &self,
        files: &Arc<dyn Files>,
        which: Which,
        each: impl FnMut(DumpedEffect) -> bool,
    ) -> Result<(), BackupError> {
        let store = BackupStore::open(files, self)?;
        let _lock = store.lock_if_any()?;
        let backup = store.read(store.find_number(which)?)?;
        Ok(effects::read(&store, &backup, each)?)
    }

    /// The same backups, whose reads are repeated while their bucket is unavailable or throttles them.
    fn retrying(&self) -> Self {
        match self.objects() {
            Some(objects) => self.clone().in_objects(Arc::new(Retrying::new(Arc::clone(objects)))),
            None => self.clone(),
        }
    }

    /// Lets the next backup fail as [in use](BackupError::InUse) if the newest one of its journal has later effects.
    #[doc(hidden)]
    #[must_use]
    pub fn only_advancing(self) -> Self {
        Self { only_advances: true, ..self }
    }

    /// Keeps all older backups, unless a limit is set.
    pub(crate) fn keeping_all_by_default(self) -> Self {
        Self { keep: self.keep.or(Some(Keep::ALL)), ..self }
    }

    /// As [`newest`](Self::newest), among the backups of the journal `incarnation`.
    ///
    /// # Errors
    /// On an I/O error, also if the directory is missing.
    #[doc(hidden)]
    pub fn newest_of(
        &self,
        files: &Arc<dyn Files>,
        incarnation: u64,
    ) -> Result<Option<Backup>, BackupError> {
        let store = BackupStore::new(files, self)?;
        let catalog = Catalog::read(&store, &store.numbers()?)?;
        let newest = catalog.newest_manifest_of(&store, incarnation)?;
        Ok(newest.map(|manifest| manifest.backup()))
    }

    /// The newest backup of the journal `incarnation`, if it ends after the log entry `last`. Blocks.
    pub(crate) fn ahead_of(
        &self,
        files: &Arc<dyn Files>,
        incarnation: u64,
        last: LogIndex,
    ) -> Result<Option<Backup>, BackupError> {
        let store = BackupStore::new(files, self)?;
        let numbers = match store.numbers() {
            Err(error) if error.is_not_found() => return Ok(None),
            numbers => numbers?,
        };
        let catalog = Catalog::read(&store, &numbers)?;
        let own = catalog.newest_first().filter(|entry| entry.incarnation == incarnation);
        let newest = store.first_intact(&mut own.map(|entry| entry.number))?;
        Ok(newest.filter(|newest| newest.manifest.index > last).map(|newest| newest.backup()))
    }

    /// Lists the backups by number, oldest first, with an error for each manifest that cannot be
    /// read. Reads only the manifests; use [`verify`](Self::verify) for the pieces.
    ///
    /// # Errors
    /// When the directory does not contain backups.
    pub fn list(
        &self,
        files: &Arc<dyn Files>,
    ) -> Result<BTreeMap<u64, Result<Backup, BackupError>>, BackupError> {
        let store = BackupStore::open(files, self)?;
        read_in_turn(&store, &store.numbers()?)
    }

    /// As [`list`](Self::list), for the newest `count` backups. Also returns the number of older ones.
    ///
    /// It is for tools, and not for simulated nodes: it reads a bucket on threads that no host controls.
    #[doc(hidden)]
    pub fn list_newest(
        &self,
        files: &Arc<dyn Files>,
        count: usize,
    ) -> Result<(Listed, usize), BackupError> {
        // Without further attempts, so that a wrong address is reported soon.
        let numbers = BackupStore::open(files, self)?.numbers()?;
        let (older, newest) = numbers.split_at(numbers.len().saturating_sub(count));
        let store = BackupStore::new(files, &self.retrying())?;
        let listed = if store.is_directory() {
            read_in_turn(&store, newest)?
        } else {
            read_at_once(&store, newest)?
        };
        Ok((listed, older.len()))
    }

    /// Sets whether an operator lets the node serve on a journal that does not continue these backups.
    #[doc(hidden)]
    #[must_use]
    pub fn insisting(self, insists: bool) -> Self {
        Self { insists, ..self }
    }

    /// See [`insisting`](Self::insisting).
    #[doc(hidden)]
    pub fn insists(&self) -> bool {
        self.insists
    }

    /// Sets [`Backup::family`] of the next backup.
    #[doc(hidden)]
    #[must_use]
    pub fn of_family(self, family: Option<u64>) -> Self {
        Self { family, ..self }
    }
}

// These methods let a new backup replace all earlier ones at once, for a store that needs only the newest. The caller
// deletes the objects that they name. Unlike a sweep, that leaves a running restore no day of grace, so such a restore
// must begin again.
impl Backups {
    /// The name of the object with the manifest of the backup `number`.
    #[doc(hidden)]
    pub fn manifest_name(number: u64) -> String {
        store::file_name(number)
    }

    /// The backups with an intact manifest, newest first. Each has its [bookmark](WholeBackup::bookmark).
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
        Ok(numbers.into_iter().filter(|earlier| *earlier < number).map(store::file_name).collect())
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

impl<P: Into<PathBuf>> From<P> for Backups {
    fn from(dir: P) -> Self {
        Self::new(dir)
    }
}

impl<T: ?Sized> Shared<T> {
    fn new(value: Arc<T>) -> Self {
        Self(AssertUnwindSafe(value))
    }

    fn get(&self) -> &Arc<T> {
        &self.0
    }
}

impl<T: ?Sized> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(self.get()))
    }
}

impl<T: ?Sized> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.get(), other.get())
    }
}

impl<T: ?Sized> Eq for Shared<T> {}

impl<T: ?Sized> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

fn read_in_turn(store: &BackupStore, numbers: &[u64]) -> Result<Listed, BackupError> {
    let mut listed = Listed::new();
    for &number in numbers {
        let backup = match store.read_if_found(number) {
            Ok(Some(manifest)) => Ok(manifest.backup()),
            // A running node has removed it meanwhile.
            Ok(None) => continue,
            Err(error) if store.is_outage(&error) => return Err(error.into()),
            Err(error) => Err(error.into()),
        };
        listed.insert(number, backup);
    }
    Ok(listed)
}

fn read_at_once(store: &BackupStore, numbers: &[u64]) -> Result<Listed, BackupError> {
    let shares = numbers.chunks(numbers.len().div_ceil(READERS_MAX).max(1));
    thread::scope(|scope| {
        let readers =
            shares.map(|share| scope.spawn(move || read_in_turn(store, share))).collect::<Vec<_>>();
        let mut listed = Listed::new();
        for reader in readers {
            listed.extend(reader.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?);
        }
        Ok(listed)
    })
}
