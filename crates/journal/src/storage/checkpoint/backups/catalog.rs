//! A few facts about every backup, so that thousands of manifests need not be read.
//!
//! The object `catalog` is only a cache. The list of the manifests says which backups exist, and a manifest that the
//! cache lacks is read. So writers may race for it, and it may be lost.

use std::path::Path;

use prost::Message;

use super::manifest::BackupManifest;
use super::store::{BackupStore, CATALOG};
use crate::storage::segment::{FileKind, SegmentError};

/// So many manifests are read in no time. A directory with no more has no cache.
const FEW: usize = 64;

#[derive(Debug)]
pub(super) struct Catalog {
    /// By number, oldest first.
    pub(super) backups: Vec<(u64, Result<Entry, SegmentError>)>,
}

/// The fields of a [`BackupManifest`] that select and thin backups.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    #[prost(uint64, tag = "2")]
    pub(super) at_ms: u64,
    #[prost(fixed64, tag = "3")]
    pub(super) incarnation: u64,
    #[prost(uint64, tag = "4")]
    pub(super) erased: u64,
    #[prost(bool, tag = "5")]
    pub(super) is_thinned: bool,
}

#[derive(Clone, PartialEq, Message)]
struct CatalogMessage {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

impl Catalog {
    /// Describes the backups with the sorted `numbers`.
    pub(super) fn read(store: &BackupStore, numbers: &[u64]) -> Result<Self, SegmentError> {
        let cached = if store.is_directory() && numbers.len() <= FEW {
            Vec::new()
        } else {
            store.read_cache::<CatalogMessage>(CATALOG)?.entries
        };
        let mut catalog = Self { backups: Vec::new() };
        for &number in numbers {
            if let Ok(place) = cached.binary_search_by_key(&number, |entry| entry.number) {
                catalog.backups.push((number, Ok(cached[place])));
                continue;
            }
            match store.read_if_found(number) {
                Ok(Some(manifest)) => catalog.push(&manifest),
                Ok(None) => {}
                Err(error) if store.is_outage(&error) => return Err(error),
                Err(error) => catalog.backups.push((number, Err(error))),
            }
        }
        Ok(catalog)
    }

    /// Updates the cache. This precedes each new manifest, in case an operator has deleted one with its number.
    pub(super) async fn write(&self, store: &BackupStore) -> Result<(), SegmentError> {
        if store.is_directory() && self.has_few() && store.objects.length(CATALOG).is_err() {
            return Ok(());
        }
        let message = CatalogMessage { entries: self.newest_first().rev().collect::<Vec<_>>() };
        store.put_frame(CATALOG, FileKind::Backup, &message.encode_to_vec()).await
    }

    pub(super) fn push(&mut self, manifest: &BackupManifest) {
        let BackupManifest { number, erased, is_thinned, .. } = *manifest;
        let at_ms = manifest.at.as_millis();
        let incarnation = manifest.manifest.incarnation;
        self.backups.push((number, Ok(Entry { number, at_ms, incarnation, erased, is_thinned })));
    }

    pub(super) fn has_few(&self) -> bool {
        self.backups.len() <= FEW
    }

    pub(super) fn next_number(&self) -> u64 {
        self.backups.last().map_or(1, |(last, _)| last + 1)
    }

    /// The readable backups.
    pub(super) fn newest_first(&self) -> impl DoubleEndedIterator<Item = Entry> {
        self.backups.iter().rev().filter_map(|(_, entry)| entry.as_ref().ok().copied())
    }

    /// The newest backup above the number `above` that is `wanted`.
    ///
    /// # Errors
    /// When a newer manifest cannot be read and may be intact.
    pub(super) fn find(
        self,
        above: u64,
        wanted: &dyn Fn(&Entry) -> bool,
    ) -> Result<Option<u64>, SegmentError> {
        for (number, entry) in self.backups.into_iter().rev().take_while(|backup| backup.0 > above)
        {
            match entry {
                Ok(entry) if wanted(&entry) => return Ok(Some(number)),
                Err(error @ SegmentError::Io { .. }) if !error.is_corruption() => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// The numbers of the readable backups that are not of the journal `incarnation`. They exist after a restore, after
    /// a start on empty data directories, or when the directory is shared by mistake.
    pub(super) fn of_other_journals(&self, incarnation: u64) -> Vec<u64> {
        let others = self.newest_first().rev().filter(|entry| entry.incarnation != incarnation);
        others.map(|entry| entry.number).collect::<Vec<_>>()
    }

    /// Logs the backups that are not of the journal `incarnation`, if there are any.
    pub(super) fn warn_of_other_journals(&self, dir: &Path, incarnation: u64) {
        let others = self.of_other_journals(incarnation);
        if let Some(newest) = others.last() {
            tracing::warn!(
                dir = %dir.display(),
                count = others.len(),
                newest,
                "the directory has backups of another journal, which is expected after a \
                 restore. An age in BACKUP_KEEP removes them in time; or delete their `.backup` \
                 files. Without a restore, check that this node has its data, and that no other \
                 service uses the directory"
            );
        }
    }
}
