//! Notes what a view lacks and why it may be wrong, and makes its findings.

use std::sync::atomic::Ordering;

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;

use super::{Doubt, Proof, Provenance, StateDigest};
use crate::base::misses::Wants;
use crate::command::releases::NameCollisions;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::read::provenance::findings";

/// Begins the only lack that `needs_forgotten = false` excuses. Stored proofs have this text.
const FORGOTTEN: &str = "events that were forgotten before it folded them";

impl Provenance {
    /// Takes over what the stored view is known to lack, and its doubt.
    pub(crate) fn adopt(&self, proof: &Proof) {
        if let Some(lacks) = &proof.lacks {
            self.set_lacks(lacks.clone());
        }
        if let Some(key) = &proof.doubt {
            self.set_doubt(key.clone());
        }
    }

    /// Notes if the page `range`, which was just read, lacks a forgotten event.
    pub(crate) async fn check_page(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: Wants<'_>,
    ) -> Result<(), Fault> {
        let is_known = self.lacks.get().or(self.waived.get()).is_some();
        if !is_known && self.forgotten.any(journal, range, wants).await? {
            self.set_lacks(format!(
                "{FORGOTTEN}; restart the node while a member that has it complete is running, or write `needs_forgotten = false` if \
                 `events check --without-ended` finds no difference"
            ));
        }
        Ok(())
    }

    /// Notes if one of `events` is in doubt. The node's own finding about it ends at a restart.
    pub(crate) fn check_names(
        &self,
        name_collisions: Option<&NameCollisions>,
        events: &[RecordedEvent],
    ) {
        if name_collisions.is_some_and(|it| it.doubts_any(events)) && self.doubt.lock().is_none() {
            self.set_doubt(Doubt::DoubtedEvent.key());
        }
    }

    pub(crate) fn set_lacks(&self, what: String) {
        if !self.needs_forgotten && what.starts_with(FORGOTTEN) {
            self.waived.get_or_init(|| what);
            return;
        }
        if self.lacks.get().is_none() {
            tracing::warn!(target: LOG_TARGET, kind = self.kind, name = self.name, "the view lacks {what}");
        }
        // The first reason is kept.
        let _ = self.lacks.set(what);
    }

    /// Replaces the doubt by the one with this [key](Doubt::key), unless the program accepts it.
    pub(crate) fn set_doubt(&self, key: String) {
        let mut doubt = self.doubt.lock();
        if doubt.as_ref() != Some(&key) && !self.accepts(&key) {
            self.log_doubt(&key);
            *doubt = Some(key);
        }
    }

    /// The digest by which the view must equal a rebuild without forgotten events; none if the two may differ.
    pub(crate) fn digest_to_compare(&self) -> Option<StateDigest> {
        let may_differ = self.needs_forgotten || self.accepts(&Doubt::OtherState.key());
        self.state_digest.filter(|_| !may_differ)
    }

    /// Notes that such a rebuild has another state.
    pub(crate) fn set_differs(&self) {
        self.log_doubt(&Doubt::OtherState.key());
        self.differs.store(true, Ordering::Relaxed);
    }

    fn log_doubt(&self, key: &str) {
        let why = Doubt::message(key);
        tracing::warn!(target: LOG_TARGET, kind = self.kind, name = self.name, "the view may be wrong: {why}");
    }

    fn accepts(&self, key: &str) -> bool {
        self.accept.contains(&self.id_of(key))
    }

    fn id_of(&self, key: &str) -> String {
        Doubt::id(key, self.folds_hash ^ self.default_digest.unwrap_or(0))
    }

    pub(crate) fn add_findings(&self, found: &mut Vec<Finding>) {
        let Self { kind, name, .. } = *self;
        if let Some(what) = self.lacks.get()
            && !Failpoint::IncompleteViewUnreported.is_active()
        {
            let text = format!("{kind} `{name}` lacks {what}");
            found.push(FindingCode::ViewIncomplete.finding(text).with(kind, name));
        }
        let differs = self.differs.load(Ordering::Relaxed).then(|| Doubt::OtherState.key());
        let Some(key) = self.doubt.lock().clone().or(differs) else { return };
        let why = Doubt::message(&key);
        let id = self.id_of(&key);
        let text = format!(
            "{kind} `{name}` may be wrong: {why}; rebuild it, or write `accept = \"{id}\"` in its attribute if it is right"
        );
        found.push(FindingCode::ViewUnproven.finding(text).with(kind, name));
    }
}
