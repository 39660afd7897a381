//! Reads a directory of backups, to check that a journal continues them before it serves.
//!
//! Two small objects add the decisions of operators to the backups. `decisions` says which journals a restore has
//! replaced, and which backup a journal may lack. `found-anyway` exists while nodes start with that option.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use catga_host::Files;
use catga_vocabulary::{Offset, Timestamp};
use prost::Message;

use super::catalog::Catalog;
use super::store::{BackupStore, DECISIONS, FOUND_ANYWAY, number};
use super::{Ancestry, Backup, BackupError, Backups};
use crate::storage::segment::{FileKind, SegmentError};

/// The state of a directory of backups, as one journal sees it.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// True if the directory does not exist.
    pub is_missing: bool,
    /// True if it has a manifest, even a corrupt one.
    pub has_manifests: bool,
    /// The newest intact backup of any journal.
    pub newest: Option<Backup>,
    /// The newest intact backup of the surveying journal.
    pub own: Option<Backup>,
    /// True if the last node that has started here had the option to found anyway.
    pub was_insisted: bool,
    /// The newest backup of each other journal. Empty if they cannot matter.
    others: Vec<Backup>,
    decisions: Decisions,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Decisions {
    #[prost(message, repeated, tag = "1")]
    replacements: Vec<Replacement>,
    #[prost(message, optional, tag = "2")]
    waiver: Option<Waiver>,
}

/// Says that an operator has put one journal in the place of another.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Replacement {
    #[prost(fixed64, tag = "1")]
    former: u64,
    /// The incarnation of the successor.
    #[prost(fixed64, tag = "2")]
    pub by: u64,
    /// The wall time of the decision.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// True if only a `resume` of the successor has decided it. That presumes that the former journal has stopped.
    #[prost(bool, tag = "4")]
    pub is_presumed: bool,
}

/// Says that an operator has let a journal serve although it lacks one backup.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct Waiver {
    /// The number and the time of that backup.
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(uint64, tag = "2")]
    at_ms: u64,
    /// The journal, and its last effect at the decision. Another copy of its data lacks that effect.
    #[prost(fixed64, tag = "3")]
    incarnation: u64,
    #[prost(uint64, tag = "4")]
    offset: u64,
    #[prost(fixed64, optional, tag = "5")]
    stamp: Option<u64>,
}

impl Backups {
    /// Reads the directory for the journal of `ancestry`, or for a node without a journal. Blocks.
    ///
    /// Only the manifests at the top count, so the backups of a shard in a subdirectory do not.
    ///
    /// # Errors
    /// On an I/O error, and if the directory only looks empty because its volume is not mounted.
    #[doc(hidden)]
    pub fn survey(
        &self,
        files: &Arc<dyn Files>,
        ancestry: Option<&Ancestry>,
    ) -> Result<Survey, BackupError> {
        let store = BackupStore::new(files, self)?;
        let names = match store.names() {
            Err(error) if error.is_not_found() => {
                self.check_mounted(files, &store)?;
                return Ok(Survey { is_missing: store.is_directory(), ..Survey::default() });
            }
            names => names?,
        };
        let mut numbers = Vec::from_iter(names.iter().filter_map(|name| number(name)));
        numbers.sort_unstable();
        if numbers.is_empty() {
            self.check_mounted(files, &store)?;
        }
        let newest = store.first_intact(&mut numbers.iter().rev().copied())?;
        let mut survey = Survey {
            has_manifests: !numbers.is_empty(),
            newest: newest.map(|manifest| manifest.backup()),
            was_insisted: names.iter().any(|name| name == FOUND_ANYWAY),
            ..Survey::default()
        };
        let Some(ancestry) = ancestry else { return Ok(survey) };
        if names.iter().any(|name| name == DECISIONS) {
            // A successor writes a corrupt object again.
            survey.decisions = store.read_cache(DECISIONS)?;
        }

        let is_own = |backup: &Backup| backup.position.incarnation == ancestry.incarnation;
        survey.own = survey.newest.clone().filter(is_own);
        if survey.own == survey.newest && !survey.awaits_succession(ancestry) {
            return Ok(survey);
        }
        let catalog = Catalog::read(&store, &numbers)?;
        for journal in catalog.journals() {
            let manifest = catalog.newest_manifest_of(&store, journal.incarnation)?;
            match manifest.map(|manifest| manifest.backup()) {
                Some(backup) if is_own(&backup) => survey.own = Some(backup),
                other => survey.others.extend(other),
            }
        }
        Ok(survey)
    }

    fn check_mounted(
        &self,
        files: &Arc<dyn Files>,
        store: &BackupStore,
    ) -> Result<(), SegmentError> {
        if store.is_directory()
            && let Some(at) = files.unmounted_volume(self.dir())
        {
            let why = format!(
                "its volume is not mounted: run `mount {}`, or remove that volume from /etc/fstab",
                at.display()
            );
            return Err(SegmentError::io(self.dir(), io::Error::other(why)));
        }
        Ok(())
    }

    /// Stores the decisions that were added to `survey`.
    ///
    /// # Errors
    /// On an I/O error.
    ///
    /// # Cancel safety
    /// The directory has the former decisions, or these.
    #[doc(hidden)]
    pub async fn store_decisions(
        &self,
        files: &Arc<dyn Files>,
        survey: &Survey,
    ) -> Result<(), BackupError> {
        let payload = survey.decisions.encode_to_vec();
        Ok(BackupStore::new(files, self)?.put_frame(DECISIONS, FileKind::Backup, &payload).await?)
    }

    /// Stores whether this node [insists](Self::insists), unless `survey` shows that already. An option that was
    /// needed once and then forgotten is thus told from one that an operator has just set.
    ///
    /// # Errors
    /// On an I/O error.
    ///
    /// # Cancel safety
    /// It may have been stored.
    #[doc(hidden)]
    pub async fn note_insisting(
        &self,
        files: &Arc<dyn Files>,
        survey: &Survey,
    ) -> Result<(), BackupError> {
        if survey.is_missing || survey.was_insisted == self.insists {
            return Ok(());
        }
        let store = BackupStore::new(files, self)?;
        if self.insists {
            return Ok(store.put_frame(FOUND_ANYWAY, FileKind::Backup, b"true").await?);
        }
        Ok(store.delete(FOUND_ANYWAY).await?)
    }
}

impl Survey {
    /// The decision by which another journal has replaced that of `ancestry`.
    pub fn replacement(&self, ancestry: &Ancestry) -> Option<Replacement> {
        let mut replacements = self.decisions.replacements.iter().copied();
        replacements.find(|replacement| replacement.former == ancestry.incarnation)
    }

    /// True if the journal is a restored one that has not replaced its original here.
    ///
    /// False for a restore by a release that did not note which backups it knew. That journal may be a copy that has
    /// run beside its original for years.
    pub fn awaits_succession(&self, ancestry: &Ancestry) -> bool {
        let is_own = |replacement: &Replacement| replacement.by == ancestry.incarnation;
        ancestry.restore().is_some_and(|point| point.known_until_ms > 0)
            && !self.decisions.replacements.iter().any(is_own)
    }

    /// A backup that a related journal has made since the restore of `ancestry`, and which shows that it still ran.
    pub fn since_restore(&self, ancestry: &Ancestry) -> Option<&Backup> {
        let known_until_ms = ancestry.restore()?.known_until_ms;
        let mut related = self.related(ancestry);
        related.find(|backup| !backup.holds_jobs && backup.at.as_millis() > known_until_ms)
    }

    /// The newest backup, if all are of journals that have nothing in common with that of `ancestry`.
    pub fn unrelated(&self, ancestry: &Ancestry) -> Option<&Backup> {
        let has_related = self.own.is_some() || self.related(ancestry).next().is_some();
        if has_related { None } else { self.newest.as_ref() }
    }

    /// If an operator has let the journal `incarnation` lack `backup`: the offset and the stamp of the effect with
    /// which that journal ended then.
    pub fn waiver(&self, backup: &Backup, incarnation: u64) -> Option<(Offset, Option<u64>)> {
        let waiver = self.decisions.waiver?;
        let subject = (backup.number, backup.at.as_millis(), incarnation);
        let fits = (waiver.number, waiver.at_ms, waiver.incarnation) == subject;
        fits.then_some((Offset(waiver.offset), waiver.stamp))
    }

    /// Lets the journal `incarnation`, whose last effect has this `offset` and `stamp`, lack `backup`.
    pub fn waive(&mut self, backup: &Backup, incarnation: u64, offset: Offset, stamp: Option<u64>) {
        let number = backup.number;
        let at_ms = backup.at.as_millis();
        self.decisions.waiver =
            Some(Waiver { number, at_ms, incarnation, offset: offset.0, stamp });
    }

    /// Lets the journal of `ancestry` replace those that it descends from, and all their other successors.
    pub fn succeed(&mut self, ancestry: &Ancestry, at: Timestamp) {
        let replacements = &mut self.decisions.replacements;
        let mut formers = BTreeSet::from_iter(ancestry.ancestors());
        for replacement in &*replacements {
            if ancestry.includes(replacement.former) {
                formers.insert(replacement.by);
            }
        }
        formers.remove(&ancestry.incarnation);

        replacements.retain(|kept| kept.former != ancestry.incarnation);
        replacements.retain(|kept| !formers.contains(&kept.former));
        for former in formers {
            replacements.push(Replacement {
                former,
                by: ancestry.incarnation,
                at_ms: at.as_millis(),
                is_presumed: false,
            });
        }
    }

    /// As [`succeed`](Self::succeed), for a restored journal that was resumed. See [`Replacement::is_presumed`].
    pub fn presume_succession(&mut self, ancestry: &Ancestry, at: Timestamp) {
        self.succeed(ancestry, at);
        for replacement in &mut self.decisions.replacements {
            replacement.is_presumed |= replacement.by == ancestry.incarnation;
        }
    }

    fn related(&self, ancestry: &Ancestry) -> impl Iterator<Item = &Backup> {
        self.others.iter().filter(|backup| {
            ancestry.includes(backup.position.incarnation)
                || backup.family == Some(ancestry.family())
        })
    }
}
