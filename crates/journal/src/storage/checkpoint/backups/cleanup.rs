//! Removes old backups after a new one.

use std::time::Duration;

use super::add::{AddedBackup, CancelCheck};
use super::expiry::Expiry;
use super::store::{BackupStore, file_name};
use super::{BackupError, sweep};

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Without a limit, the time for which backups stay once people are erased. Older backups have their keys.
const KEPT_WITH_ERASURES: Duration = Duration::from_hours(30 * 24);

/// Which backups stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keep {
    Newest(usize),
    For(Duration),
}

impl Keep {
    pub(super) const ALL: Self = Self::Newest(usize::MAX);
}

impl AddedBackup {
    /// Removes the manifests of old backups, durably.
    pub(crate) async fn remove_old(&self, store: &BackupStore) -> Result<(), BackupError> {
        let incarnation = self.backup.position.incarnation;
        let mut own = if store.options.is_thinned { self.thinned_out() } else { Vec::new() };
        let mut of_former = Vec::new();
        match store.options.keep.or_else(|| self.default_limit()) {
            Some(Keep::Newest(count)) => own = self.beyond(count),
            Some(Keep::For(age)) => {
                let expiry = Expiry::new(&self.catalog, self.backup.at, age);
                let expired = expiry.of_journal(incarnation);
                if let Some(newest_expired) = expired.first() {
                    own.extend(expiry.corrupt_before(*newest_expired));
                }
                own.extend(expired);
                if store.options.removes_former {
                    of_former = expiry.of_former_journals(incarnation);
                }
            }
            None => {}
        }
        // Former journals go first, since the oldest backups of this one prove for how long they have been silent.
        self.remove(store, of_former).await?;
        self.remove(store, own).await
    }

    /// Limits the age once an erasure is older than that limit, so that the first erasure removes no backup at once.
    fn default_limit(&self) -> Option<Keep> {
        let incarnation = self.backup.position.incarnation;
        let first = self.catalog.of_journal(incarnation).rfind(|entry| entry.erased > 0)?;
        let expiry = Expiry::new(&self.catalog, self.backup.at, KEPT_WITH_ERASURES);
        let is_due = expiry.of_journal(incarnation).contains(&first.number);
        is_due.then_some(Keep::For(KEPT_WITH_ERASURES))
    }

    /// Removes the backups `numbers`, oldest first, apart from those that are still needed.
    async fn remove(&self, store: &BackupStore, mut numbers: Vec<u64>) -> Result<(), BackupError> {
        numbers.sort_unstable();
        numbers.dedup();
        let mut needed = self.catalog.proofs_of_overlap(self.backup.position.incarnation);
        for view in &store.options.incomplete {
            needed.extend(last_complete(store, &numbers, view)?);
        }
        numbers.retain(|number| !needed.contains(number));
        for number in numbers {
            store.delete(&file_name(number)).await?;
        }
        Ok(())
    }

    /// True if the sweep may take minutes, and holds no lock that the next backup needs.
    pub(crate) fn sweeps_behind(&self, store: &BackupStore) -> bool {
        store.options.is_thinned && !store.is_directory() && !self.catalog.has_few()
    }

    /// Removes the pieces that no backup needs.
    pub(crate) async fn sweep(
        &self,
        store: &BackupStore,
        now_ms: u64,
        check_cancelled: CancelCheck<'_>,
    ) -> Result<(), BackupError> {
        sweep::run(store, self.backup.number, now_ms, check_cancelled).await
    }

    /// The backups before the newest `keep` readable ones, newest first.
    fn beyond(&self, keep: usize) -> Vec<u64> {
        let mut kept = 0;
        let mut old = Vec::new();
        for (number, entry) in self.catalog.backups.iter().rev() {
            match entry {
                Ok(entry) if entry.incarnation != self.backup.position.incarnation => {}
                Ok(_) if kept < keep => kept += 1,
                Ok(_) => old.push(*number),
                Err(error) if kept == keep && error.is_corruption() => old.push(*number),
                // After another error it may be an intact backup of another journal.
                Err(_) => {}
            }
        }
        old
    }

    /// The backups that are older than a day and not the last of their day, newest first.
    fn thinned_out(&self) -> Vec<u64> {
        let mut later_day = None;
        let mut old = Vec::new();
        let own = self.backup.position.incarnation;
        for entry in
            self.catalog.newest_first().filter(|entry| entry.is_thinned && entry.incarnation == own)
        {
            let day = Some(entry.at_ms / DAY_MS);
            if day == later_day && self.backup.at.as_millis().saturating_sub(entry.at_ms) > DAY_MS {
                old.push(entry.number);
            }
            later_day = day;
        }
        old
    }
}

/// The last of the backups `numbers` from which a restore gets all of `view`.
fn last_complete(
    store: &BackupStore,
    numbers: &[u64],
    view: &String,
) -> Result<Option<u64>, BackupError> {
    let mut numbers = numbers.iter().rev().copied();
    while let Some(backup) = store.first_intact(&mut numbers)? {
        if !backup.lacking.contains(view) {
            return Ok(Some(backup.number));
        }
    }
    Ok(None)
}
