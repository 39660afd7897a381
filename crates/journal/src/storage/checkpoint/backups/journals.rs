//! Tells apart the journals that have backups in one directory.
//!
//! After a restore, the backups of the new journal follow those of the lost one. If the numbers of two journals
//! alternate instead, both have run at the same time, as production and a rehearsal's copy do: they *overlap*. Numbers
//! show that without trusting any clock.
//!
//! A journal with a schedule answers another journal's backup with one of its own, even while it is idle. Each clean-up
//! keeps one backup that proves the overlap.

use super::BackupError;
use super::catalog::{Catalog, Entry};
use super::manifest::BackupManifest;
use super::store::BackupStore;
use crate::storage::segment::SegmentError;

/// The numbers of the oldest and of the newest backup of one journal.
#[derive(Clone, Copy, Debug)]
pub(super) struct JournalSpan {
    pub(super) incarnation: u64,
    pub(super) first: u64,
    pub(super) last: u64,
}

impl JournalSpan {
    /// True if `other` is another journal, and each of the two has made a backup after the other had begun.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.incarnation != other.incarnation && self.first < other.last && other.first < self.last
    }
}

impl Catalog {
    /// The readable backups of the journal `incarnation`, newest first.
    pub(super) fn of_journal(&self, incarnation: u64) -> impl DoubleEndedIterator<Item = Entry> {
        self.newest_first().filter(move |entry| entry.incarnation == incarnation)
    }

    pub(super) fn newest_manifest_of(
        &self,
        store: &BackupStore,
        incarnation: u64,
    ) -> Result<Option<BackupManifest>, SegmentError> {
        store.first_intact(&mut self.of_journal(incarnation).map(|entry| entry.number))
    }

    /// The journals, in the order of their oldest backups.
    pub(super) fn journals(&self) -> Vec<JournalSpan> {
        let mut journals: Vec<JournalSpan> = Vec::new();
        for Entry { number, incarnation, .. } in self.newest_first().rev() {
            match journals.iter_mut().find(|journal| journal.incarnation == incarnation) {
                Some(journal) => journal.last = number,
                None => journals.push(JournalSpan { incarnation, first: number, last: number }),
            }
        }
        journals
    }

    /// The journal `incarnation`, if it has a readable backup.
    pub(super) fn journal(&self, incarnation: u64) -> Option<JournalSpan> {
        self.journals().into_iter().find(|journal| journal.incarnation == incarnation)
    }

    /// The backups that the journal `incarnation` keeps, so that its overlaps with other journals stay visible.
    ///
    /// With `keep(2)`, a staging copy that outlives production would otherwise soon have only backups after
    /// production's last one, and a restore would take it for production's successor.
    pub(super) fn proofs_of_overlap(&self, incarnation: u64) -> Vec<u64> {
        let Some(own) = self.journal(incarnation) else { return Vec::new() };
        let mut proofs = Vec::new();
        for other in self.journals().iter().filter(|other| other.overlaps(&own)) {
            // This also preserves which of the two has begun first.
            let before = self.of_journal(incarnation).find(|entry| entry.number < other.first);
            proofs.push(before.map_or(own.first, |entry| entry.number));
        }
        proofs
    }

    /// Fails if the backup `number` was selected for its age, while another journal overlaps with its journal.
    ///
    /// A backup with held jobs is taken for that of a rehearsal, so any other journal may be production. That journal
    /// may have been lost before it could make another backup.
    pub(super) fn check_unambiguous(
        &self,
        store: &BackupStore,
        number: u64,
    ) -> Result<(), BackupError> {
        let selected = self.newest_first().find(|entry| entry.number == number);
        let Some(own) = selected.and_then(|entry| self.journal(entry.incarnation)) else {
            // The restore reports the manifest that cannot be read.
            return Ok(());
        };
        let mut journals = self.journals();
        if journals.len() == 1 {
            return Ok(());
        }
        let manifest = store.first_intact(&mut std::iter::once(number))?;
        if !manifest.is_some_and(|manifest| manifest.holds_jobs) {
            journals.retain(|other| other.incarnation == own.incarnation || other.overlaps(&own));
        }
        let mut candidates = Vec::new();
        for journal in journals {
            let numbers = self.of_journal(journal.incarnation).map(|entry| entry.number);
            let newest = store.first_intact(&mut numbers.filter(|other| *other <= number))?;
            candidates.extend(newest.map(|manifest| manifest.backup()));
        }
        // With `Which::Before`, the other journal may have begun only after that time.
        if candidates.len() < 2 {
            return Ok(());
        }
        Err(BackupError::Ambiguous { dir: store.dir.clone(), candidates })
    }
}
