//! Records which events a view lacks and why the view may be wrong, and reports both as findings.
//!
//! Missing events cause the finding `view-incomplete`. A [`Doubt`] causes `view-unproven`, unless the program has
//! accepted that doubt in the view's attribute.

use std::sync::atomic::Ordering;

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;

use super::{Doubt, Proof, Provenance, StateDigest};
use crate::base::misses::Wants;
use crate::command::releases::NameCollisions;
use crate::{Finding, FindingCode};

/// The prefix of `Provenance::lacks` if the missing events were forgotten by retention. `needs_forgotten = false`
/// excuses only this kind of missing events. Stored proofs contain the text, so it must not change.
const FORGOTTEN: &str = "events that were forgotten before it folded them";

impl Provenance {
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
        if !is_known_incomplete && self.forgotten.any(journal, range, wants).await? {
            self.set_lacks(format!(
                "{FORGOTTEN}; restart the node while a member that has it complete is running, or write \
                 `needs_forgotten = false` if `events check --without-ended` finds no difference"
            ));
        }
        Ok(())
    }

    /// Gives the view a doubt if one of `events` has the name of an event type that the program reads, but may be an
    /// unrelated event. Does nothing if the view has a doubt already.
    ///
    /// The node reports such an event as `event-in-doubt` too, but that finding ends at a restart, whereas the doubt is
    /// stored with the view.
    pub(crate) fn check_names(
        &self,
        name_collisions: Option<&NameCollisions>,
        events: &[RecordedEvent],
    ) {
        let is_doubted = name_collisions.is_some_and(|collisions| collisions.doubts_any(events));
        if is_doubted && self.doubt.lock().is_none() {
            self.set_doubt(Doubt::DoubtedEvent.key());
        }
    }

    /// Marks the view as incomplete. `what` describes the missing events, and continues the words "the view lacks".
    pub(crate) fn set_lacks(&self, what: String) {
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
            self.log_doubt(&key);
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

    /// Records that a rebuild from the events that are not forgotten has produced a state that differs from the view's.
    pub(crate) fn set_rebuild_differs(&self) {
        self.log_doubt(&Doubt::OtherState.key());
        self.rebuild_differs.store(true, Ordering::Relaxed);
    }

    fn log_doubt(&self, key: &str) {
        let why = Doubt::message(key);
        tracing::warn!(kind = self.kind, name = self.name, "the view may be wrong: {why}");
    }

    /// True if the program accepts the doubt with this key.
    fn accepts(&self, key: &str) -> bool {
        self.accept.contains(&self.id_of(key))
    }

    /// The id that a program writes in `accept = "…"` to accept the doubt with this key. The id changes whenever the
    /// view's folds or its `Default` change.
    fn id_of(&self, key: &str) -> String {
        Doubt::id(key, self.folds_hash ^ self.default_digest.unwrap_or(0))
    }

    /// Adds `view-incomplete` and `view-unproven` to `found`, if they apply.
    pub(crate) fn add_findings(&self, found: &mut Vec<Finding>) {
        let Self { kind, name, .. } = *self;
        if let Some(what) = self.lacks.get()
            && !Failpoint::IncompleteViewUnreported.is_active()
        {
            let text = format!("{kind} `{name}` lacks {what}");
            found.push(FindingCode::ViewIncomplete.finding(text).with(kind, name));
        }

        let rebuild_differs = self.rebuild_differs.load(Ordering::Relaxed);
        let unstored_doubt = rebuild_differs.then(|| Doubt::OtherState.key());
        let Some(key) = self.doubt.lock().clone().or(unstored_doubt) else { return };
        let why = Doubt::message(&key);
        let id = self.id_of(&key);
        let text = format!(
            "{kind} `{name}` may be wrong: {why}; rebuild it, or write `accept = \"{id}\"` in its attribute \
             if it is right"
        );
        found.push(FindingCode::ViewUnproven.finding(text).with(kind, name));
    }
}
