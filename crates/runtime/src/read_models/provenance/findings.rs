//! Records which events a view lacks and why the view may be wrong, and reports both as findings.
//!
//! Missing events cause the finding `view-incomplete`, and a stored [`Doubt`] causes `view-unproven`. The program can
//! accept either by its id.

use std::sync::atomic::Ordering;

use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, Offset};

use super::refusals::how_to_accept;
use super::{Doubt, Proof, Provenance, StateDigest};
use crate::base::misses::Wants;
use crate::{Finding, FindingCode};

/// The prefix of `Provenance::lacks` if the missing events were forgotten by retention. `needs_forgotten = false`
/// excuses only this kind of missing events. Stored proofs contain the text, so it must not change.
const FORGOTTEN: &str = "events that were forgotten before it folded them";

impl Provenance {
    /// The reason why the view that was stored with `proof` should be rebuilt, if a rebuild is possible.
    pub(crate) fn stored_doubt<'a>(&self, proof: &'a Proof) -> Option<&'a String> {
        let curable_lack = proof.lacks.as_ref().filter(|lacks| !lacks.starts_with(FORGOTTEN));
        proof.doubt.iter().chain(curable_lack).find(|key| !self.accepts(key))
    }

    /// The events that the view's next proof names as missing.
    pub(super) fn lack_to_store(&self) -> Option<String> {
        // Each start repeats this comparison, and a rollback must find no trace of it.
        let lacks = self.lacks.get().filter(|lacks| **lacks != Doubt::OtherState.key());
        lacks.or(self.waived_lack.get()).cloned()
    }

    /// Lets the view count as complete without the forgotten events up to `offset`.
    pub(crate) fn excuse_forgotten_upto(&self, offset: Offset) {
        self.excused_upto.store(offset.0, Ordering::Relaxed);
    }

    /// Takes over the missing events and the doubt from `proof`, the record that is stored with the view.
    pub(crate) fn adopt(&self, proof: &Proof) {
        if let Some(lacks) = &proof.lacks {
            self.set_lacks(lacks.clone());
        }
        if let Some(key) = &proof.doubt {
            self.set_doubt(key.clone());
        }
    }

    /// Marks the view as incomplete if an event in `range` is forgotten and `wants` accepts it. Call this after a page
    /// with that range was read, since a page leaves out forgotten events.
    pub(crate) async fn check_page(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: Wants<'_>,
    ) -> Result<(), Fault> {
        let is_known_incomplete = self.lacks.get().or(self.waived_lack.get()).is_some();
        let (after, upto) = range;
        let after = after.max(Offset(self.excused_upto.load(Ordering::Relaxed)));
        if !is_known_incomplete
            && after < upto
            && self.forgotten.any(journal, (after, upto), wants).await?
        {
            // The offset gives a later loss another id, so that an earlier acceptance does not cover it.
            self.set_lacks(format!(
                "{FORGOTTEN}, up to offset {}; restart the node while a member that has it complete is running, or \
                 write `needs_forgotten = false` if it is right without those events",
                journal.forgotten_upto()
            ));
        }
        Ok(())
    }

    /// Marks the view as incomplete. `what` describes the missing events, and continues the words "the view lacks".
    /// Does nothing if the program accepts that.
    pub(crate) fn set_lacks(&self, what: String) {
        if self.accepts(&what) {
            return;
        }
        if !self.needs_forgotten && what.starts_with(FORGOTTEN) {
            self.waived_lack.get_or_init(|| what);
            return;
        }

        if self.lacks.get().is_none() {
            tracing::warn!(kind = self.kind, name = self.name, "the view lacks {what}");
        }
        // The first reason is kept.
        let _ = self.lacks.set(what);
    }

    /// Replaces the view's doubt by the one with this [key](Doubt::key). Does nothing if the program accepts the new
    /// doubt.
    pub(crate) fn set_doubt(&self, key: String) {
        let mut doubt = self.doubt.lock();
        if doubt.as_ref() != Some(&key) && !self.accepts(&key) {
            tracing::warn!(kind = self.kind, name = self.name, "the view may be wrong: {key}");
            *doubt = Some(key);
        }
    }

    /// Returns the digest function with which to compare the view and a rebuild from the events that are not forgotten.
    ///
    /// `None` if the state has no digest, or if the two may differ: the view needs forgotten events, or the program has
    /// accepted the difference.
    pub(crate) fn digest_to_compare(&self) -> Option<StateDigest> {
        let may_differ = self.needs_forgotten || self.accepts(&Doubt::OtherState.key());
        if may_differ { None } else { self.state_digest }
    }

    /// Makes reads fail, since a rebuild from the events that are not forgotten has produced another state. Nothing
    /// shows which of the two states is right.
    pub(crate) fn set_rebuild_differs(&self) {
        self.set_lacks(Doubt::OtherState.key());
    }

    /// True if the program accepts the doubt with this key.
    pub(crate) fn accepts(&self, key: &str) -> bool {
        self.accept.contains(&self.id_of(key))
    }

    /// The id that a program writes in `accept = "…"` to accept the doubt with this key. The id changes whenever the
    /// view's folds or its `Default` change.
    pub(super) fn id_of(&self, key: &str) -> String {
        Doubt::id(key, self.folds_hash ^ self.default_digest.unwrap_or(0))
    }

    /// Adds `view-incomplete` and `view-unproven` to `found`, if they apply.
    pub(crate) fn add_findings(&self, found: &mut Vec<Finding>) {
        let Self { kind, name, .. } = *self;
        if let Some(what) = self.lacks.get()
            && !Failpoint::IncompleteViewUnreported.is_active()
        {
            let problem = if *what == Doubt::OtherState.key() {
                format!("cannot be read: {what}; raise its `version` to rebuild it")
            } else {
                format!("lacks {what}")
            };
            let accept = how_to_accept(&self.id_of(what));
            let text = format!("{kind} `{name}` {problem}. To serve it as it is, {accept}");
            found.push(FindingCode::ViewIncomplete.finding(text).with(kind, name));
        }

        let Some(key) = self.doubt.lock().clone() else { return };
        let accept = how_to_accept(&self.id_of(&key));
        let text = format!(
            "{kind} `{name}` may be wrong: {key}. The next start rebuilds it, unless that would lack forgotten \
             events. If it is right, {accept}"
        );
        found.push(FindingCode::ViewUnproven.finding(text).with(kind, name));
    }
}
