//! Compares a stored view's *proof* (the record of which journal and which folds produced it) with this node's journal
//! and folds.
//!
//! For example, a new release adds a fold for `order.cancelled`. That is harmless if the journal had no such event when
//! the view was stored. Otherwise the stored view has skipped events that a rebuild would fold.
//!
//! For a table that several nodes share, this file also checks whether another node's release has skipped events.

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent};

use super::{Doubt, Proof, Provenance};
use crate::StoredCatalog;
use crate::history::search::find_event;

/// The maximum number of events in one read from the journal.
const PAGE: usize = 1024;

/// Where a stored view came from.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From this journal and this node's folds. That is also assumed for a view that was stored without a proof.
    Same,
    /// From effects that the journal does not have.
    OtherJournal,
    /// From other code, which may or may not make the same state.
    OtherCode(Doubt),
}

/// False if the journal has never had an event with one of `names`.
async fn may_have_recorded(journal: &dyn Journal, names: &[&str]) -> bool {
    let Ok(catalog) = StoredCatalog::read(journal).await else { return true };
    catalog.releases.is_empty() || catalog.entries.iter().any(|entry| names.contains(&&*entry.name))
}

impl Provenance {
    /// Finds the origin of a view that is stored up to `offset`.
    ///
    /// The journal must have applied everything that was committed when the view was read. Otherwise a journal that
    /// only lags would look like another journal.
    pub(crate) async fn origin(
        &self,
        journal: &dyn Journal,
        offset: Offset,
        proof: Option<&Proof>,
    ) -> Origin {
        if !Proof::fits(proof, journal, offset).await {
            return Origin::OtherJournal;
        }
        let Some(proof) = proof else { return Origin::Same };

        // The names of the events whose folds were removed or added since the proof was stored.
        let mut changed_names: Vec<_> = proof.events.iter().map(String::as_str).collect();
        changed_names.retain(|name| !self.events.contains(name));
        let removed_folds = changed_names.len();
        changed_names.extend(self.events_added_since(proof));

        let passed = (Offset::ZERO, offset);
        let has_changed_name = |event: &RecordedEvent| changed_names.contains(&&*event.name);
        let has_other_folds = match self.find_name(journal, passed, &changed_names).await {
            Ok(Some(_)) => true,
            Ok(None) if changed_names.is_empty() => proof.folds_hash != self.folds_hash,
            // No event up to the view's offset has one of the changed names, so the added or removed folds do no harm
            // by themselves. Two risks remain.
            //
            // First, another fold may have changed too. The proof has a hash for each fold, and this node would then
            // lack more of those hashes than it has removed folds.
            //
            // Second, the search does not see forgotten events, and one of them may have had a changed name. A
            // compaction removes their names, so only the journal's catalog can rule that out.
            Ok(None) => {
                self.count_missing_folds(proof) > removed_folds
                    || (self.needs_forgotten
                        && may_have_recorded(journal, &changed_names).await
                        && self.forgotten.any(journal, passed, &has_changed_name).await
                            != Ok(false))
            }
            // The history cannot be read, so assume that the added or removed folds matter.
            Err(_) => true,
        };

        if has_other_folds {
            Origin::OtherCode(Doubt::OtherFolds)
        } else if self.has_other_default(proof) {
            Origin::OtherCode(Doubt::OtherDefault)
        } else {
            Origin::Same
        }
    }

    /// Checks the `range` of offsets that another node has folded into a shared table, and stored with `proof`.
    ///
    /// That node may run a release without some of this node's folds. If it has therefore skipped an event, the table
    /// is marked as incomplete.
    pub(crate) async fn check_writer(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        proof: &Proof,
    ) -> Result<(), Fault> {
        if let Some(name) = self.find_name(journal, range, &self.events_added_since(proof)).await? {
            self.set_lacks(format!(
                "events `{name}`, which another release has skipped; finish the release, and restart the node \
                 to rebuild it"
            ));
        }
        Ok(())
    }

    /// The names of the events that this node folds, and that `proof` does not list.
    fn events_added_since(&self, proof: &Proof) -> Vec<&'static str> {
        let mut added = self.events.to_vec();
        added.retain(|name| !proof.events.iter().any(|listed| listed == name));
        added
    }

    /// Counts the folds of `proof` that this node does not have, because they were removed or changed.
    fn count_missing_folds(&self, proof: &Proof) -> usize {
        proof.fold_hashes.iter().filter(|hash| !self.fold_hashes.contains(hash)).count()
    }

    /// True if the `Default` of a projection is known to have changed since `proof` was stored.
    fn has_other_default(&self, proof: &Proof) -> bool {
        match (proof.default_digest, self.default_digest) {
            (Some(stored), Some(current)) => stored != current,
            _ => false,
        }
    }

    /// Searches the offsets `(after, upto]` of `range` for the first event with one of `names`, and returns its name.
    async fn find_name(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        names: &[&str],
    ) -> Result<Option<String>, Fault> {
        if names.is_empty() {
            return Ok(None);
        }

        // If a fold was removed, read all events. A filter needs `'static` names, and the name of a removed fold's
        // event is known only at run time, from the proof.
        let folds_all_names = names.iter().all(|name| self.events.contains(name));
        let filter = if folds_all_names { self.filter() } else { Filter::All };
        // The last page of the search may go beyond the range.
        let (after, upto) = range;
        let wants = |event: &RecordedEvent| {
            event.meta.position.offset <= upto && names.contains(&&*event.name)
        };

        let (found, _) = find_event(journal, after, upto, &filter, PAGE, &wants).await?;
        Ok(found.map(|event| event.name.to_string()))
    }
}
