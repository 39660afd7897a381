//! The steps of one backup: its pieces, the list of erased people, and last its manifest.

use std::collections::BTreeSet;

use bytes::Bytes;
use catga_vocabulary::{Fault, NodeName, Timestamp};

use super::catalog::Catalog;
use super::manifest::BackupManifest;
use super::store::{BackupStore, PROBE, file_name};
use super::stored_piece::StoredPiece;
use super::upload::Upload;
use super::{Backup, BackupError, erased_lists, sweep};
use crate::ObjectError;
use crate::storage::checkpoint::manifest::Manifest;
use crate::storage::checkpoint::outgoing::OutgoingPieces;
use crate::storage::segment::{AtPath, FileKind, SegmentError, encode_whole};

/// How often scheduled backups look for missing pieces. That costs a request for each 1,000.
const LISTING_INTERVAL_MS: u64 = 10 * 60 * 1000;

#[derive(Clone, Debug)]
pub(crate) struct BackupOrigin {
    pub(crate) cluster: String,
    pub(crate) node: NodeName,
    /// When the backup was requested.
    pub(crate) begun: Timestamp,
    /// When its checkpoint was complete.
    pub(crate) at: Timestamp,
    pub(crate) bookmark: Option<Bytes>,
    pub(crate) stamp: Option<u64>,
}

/// Returns an error once the backup is cancelled.
pub(crate) type CancelCheck<'a> = &'a (dyn Fn() -> Result<(), Fault> + Send + Sync);

/// A complete backup, before the clean-up.
pub(crate) struct AddedBackup {
    pub(crate) backup: Backup,
    pub(super) catalog: Catalog,
    pub(crate) is_sweep_due: bool,
}

impl BackupStore {
    /// Adds a backup of the checkpoint with `manifest`, whose pieces are read from `source`. The
    /// caller holds the lock of a directory.
    ///
    /// # Errors
    /// On an I/O error, when a piece is corrupt at its source, when `check_cancelled` returns an
    /// error, or when another backup was faster. The next attempt reuses the copied pieces.
    pub(crate) async fn add(
        &self,
        mut source: OutgoingPieces,
        manifest: Manifest,
        origin: &BackupOrigin,
        check_cancelled: CancelCheck<'_>,
    ) -> Result<AddedBackup, BackupError> {
        self.check_conditions().await?;
        let mut catalog = Catalog::read(self, &self.numbers()?)?;
        let base = self.base(&catalog, &manifest, origin)?;
        let is_sweep_due = sweep::is_due(self, &catalog, origin.at);
        let is_thorough = is_sweep_due || !self.options.is_thinned;
        let mut new = self.empty_manifest(catalog.next_number(), manifest, origin);
        let dir = self.pieces_dir();
        if self.is_directory() {
            self.files.create_dir(&dir).await.at(&dir)?;
        }
        let period = |at: Timestamp| at.as_millis() / LISTING_INTERVAL_MS;
        let is_listing_due = base.as_ref().is_some_and(|base| period(base.at) != period(origin.at));
        let mut upload = Upload::new(self, new.number, base, check_cancelled);
        upload.check_base(is_thorough || is_listing_due)?;
        upload.run(&mut source, &mut new).await?;
        drop(source);
        if let Err(error) = self.complete(&mut new, &catalog).await {
            if matches!(error, BackupError::File(_)) {
                self.remove_pieces_of_failed_attempts(new.number, &new.stored().collect()).await;
            }
            return Err(error);
        }
        catalog.push(&new);
        if is_thorough {
            catalog.warn_of_other_journals(&self.dir, new.manifest.incarnation);
        }
        Ok(AddedBackup { backup: new.backup(), catalog, is_sweep_due })
    }

    /// Makes the stored pieces of `new` a backup.
    async fn complete(
        &self,
        new: &mut BackupManifest,
        catalog: &Catalog,
    ) -> Result<(), BackupError> {
        if self.is_directory() {
            // A crashed process may have left directory entries that are not durable.
            let dir = self.pieces_dir();
            self.files.sync_dir(&dir).await.at(&dir)?;
        }
        // Written before the manifest, so that every complete backup has the list.
        new.erased = erased_lists::merge(self, self.options.erased.clone()).await?;
        catalog.write(self).await?;
        self.publish(new).await
    }

    /// Removes the pieces of earlier attempts at the backup `number`, except those that the next attempt can use. They
    /// would fill the volume of a directory. In a bucket, they look like those of a running backup, and stay.
    pub(super) async fn remove_pieces_of_failed_attempts(
        &self,
        number: u64,
        usable: &BTreeSet<StoredPiece>,
    ) {
        if !self.is_directory() {
            return;
        }
        for piece in self.stored_pieces().unwrap_or_default().difference(usable) {
            if piece.born == number {
                // The error of the backup matters more.
                let _ = self.delete(&piece.object()).await;
            }
        }
    }

    fn empty_manifest(
        &self,
        number: u64,
        manifest: Manifest,
        origin: &BackupOrigin,
    ) -> BackupManifest {
        BackupManifest {
            number,
            cluster: origin.cluster.clone(),
            node: origin.node.clone(),
            at: origin.at,
            new: (0, 0),
            manifest,
            files: Vec::new(),
            attached: Vec::new(),
            lacking: self.options.lacking.clone(),
            erased: 0,
            is_thinned: self.options.is_thinned,
            holds_jobs: self.options.holds_jobs,
            bookmark: origin.bookmark.clone(),
            stamp: origin.stamp,
            family: self.options.family,
        }
    }

    /// Fails if a bucket creates an object twice, since one backup could then replace another.
    pub(super) async fn check_conditions(&self) -> Result<(), SegmentError> {
        if self.is_directory() {
            return Ok(());
        }
        for _ in 0..2 {
            match self.objects.create(PROBE, Bytes::from(PROBE)).await {
                Err(ObjectError::Exists) => return Ok(()),
                created => created.at(&self.dir)?,
            }
        }
        let message = "the store ignores conditional writes (If-None-Match), so one backup could \
                       replace another; use a store that supports them, or a directory";
        Err(ObjectError::Unsupported(message.to_owned())).at(&self.dir)
    }

    /// The backup whose pieces the next one may share: the newest of its journal, or else of any journal. Only a later
    /// backup can remove it, and that would take the next number.
    fn base(
        &self,
        catalog: &Catalog,
        manifest: &Manifest,
        origin: &BackupOrigin,
    ) -> Result<Option<BackupManifest>, BackupError> {
        let newest = self.first_intact(&mut catalog.newest_first().map(|entry| entry.number))?;
        let Some(mut newest) = newest else { return Ok(None) };
        if newest.manifest.incarnation != manifest.incarnation
            && let Some(own) = catalog.newest_manifest_of(self, manifest.incarnation)?
        {
            tracing::warn!(
                dir = %self.dir.display(),
                number = newest.number,
                "another journal, such as a rehearsal's copy, has made a backup in this directory, so `restore` \
                 needs `--which`; give that journal a directory of its own"
            );
            newest = own;
        }
        // A single process has no cluster, and may become one.
        let found = newest.cluster.clone();
        let own = origin.cluster.clone();
        if !found.is_empty() && !own.is_empty() && found != own {
            return Err(BackupError::OfAnotherCluster { dir: self.dir.clone(), found, own });
        }
        if newest.manifest.incarnation != manifest.incarnation {
            tracing::warn!(
                dir = %self.dir.display(),
                "this backup replaces that of a different journal as the newest. If the nodes have lost their data, \
                 stop them, and run `restore` with `--which {}`",
                newest.number
            );
            return Ok(Some(newest));
        }
        // A stalled node must not hide a backup that has overtaken it.
        let has_overtaken = newest.at >= origin.begun && !self.is_directory();
        let is_ahead = newest.manifest.offset() > manifest.offset();
        if is_ahead && (has_overtaken || self.options.only_advances) {
            return Err(self.in_use());
        }
        Ok(Some(newest))
    }

    /// Creates the manifest of a backup, whose pieces must be durable.
    async fn publish(&self, new: &BackupManifest) -> Result<(), BackupError> {
        let name = file_name(new.number);
        let path = self.path(new.number);
        let bytes = Bytes::from(encode_whole(FileKind::Backup, (new.number, 0), &new.encode()));
        match self.objects.create(&name, bytes.clone()).await {
            // The store may have repeated a request whose answer was lost.
            Err(ObjectError::Exists) if self.get(&name)? == Some(bytes) => {}
            Err(ObjectError::Exists) => return Err(self.in_use()),
            created => created.at(&path)?,
        }
        // During a stall, others may have taken the number, and removed that backup and the shared pieces.
        if !self.is_directory() && self.numbers()?.last() > Some(&new.number) {
            self.delete(&name).await?;
            return Err(self.in_use());
        }
        Ok(())
    }
}
