//! Refuses the start of a release that would lose forgotten events of a view, unless the program or an operator accepts
//! that by the id in the refusal.

use std::sync::atomic::Ordering;

use catga_host::Environment;
use catga_journal::Journal;
use catga_vocabulary::{Offset, payload_hash};

use super::{Doubt, Provenance};
use crate::StartFault;

/// The variable in which an operator lists accepted ids, for a program that cannot be built again in time.
const VARIABLE: &str = "CATGA_ACCEPT";

/// The ids that the view's `attribute` and the operator accept.
pub(super) fn accepted_ids(attribute: &str) -> String {
    let of_operator = Environment::of_process().text(VARIABLE).ok().flatten().unwrap_or_default();
    format!("{attribute} {of_operator}")
}

pub(super) fn how_to_accept(id: &str) -> String {
    format!("write `accept = \"{id}\"` in its attribute, or start with {VARIABLE}={id}")
}

impl Provenance {
    /// True if a rebuild would have all events that the view needs up to `offset`.
    pub(crate) async fn can_rebuild(&self, journal: &dyn Journal, offset: Offset) -> bool {
        !self.needs_forgotten
            || self.has_forgotten(journal, (Offset::ZERO, offset)).await == Ok(false)
    }

    /// Fails unless the program accepts that a view which cannot be rebuilt goes on despite the doubt with this `key`.
    /// `obstacle` says what prevents the rebuild.
    pub(crate) fn keep_despite(&self, key: &str, obstacle: &str) -> Result<(), StartFault> {
        if self.accepts(key) {
            return Ok(());
        }
        Err(self.refusal(format!(
            "needs a rebuild, since {}; but {obstacle}. Undo the change. If what it has stored is still right, {}",
            Doubt::cause(key),
            how_to_accept(&self.id_of(key))
        )))
    }

    /// True if the program accepts that this version begins without the events that are forgotten by now.
    pub(crate) fn accepts_fresh_start(&self) -> bool {
        self.accept.contains(&self.id_of_fresh_start())
    }

    pub(crate) fn refusal_of_fresh_start(&self) -> StartFault {
        let version = self.version;
        let accept = how_to_accept(&self.id_of_fresh_start());
        if let Some(newer) = self.newer_version() {
            return self.refusal(format!(
                "would lack forgotten events, since this release goes back from its version {newer} to {version}. \
                 Run a release with version {newer}. To lose those events for good, {accept}"
            ));
        }
        self.refusal(format!(
            "would lack forgotten events, since this release must fold its version {version} from the first event. \
             Keep the former read model as it was, or write `needs_forgotten = false` in its attribute if it is \
             right without those events. To lose them for good, {accept}"
        ))
    }

    /// The version from which this release rolls the view back, if it does.
    fn newer_version(&self) -> Option<u32> {
        let former = self.former_version.load(Ordering::Relaxed);
        (former > self.version).then_some(former)
    }

    /// Programs write this id, so no release may compute it differently.
    fn id_of_fresh_start(&self) -> String {
        let mut view = format!("{} {} {}", self.kind, self.name, self.version);
        // The attribute may still have the id with which this version began. That must not cover a second loss.
        if self.is_former_undecodable.load(Ordering::Relaxed) {
            return self.id_of(&format!("{view} cannot decode its checkpoint"));
        }
        if let Some(newer) = self.newer_version() {
            view = format!("{view} after {newer}");
        }
        format!("{:08x}", payload_hash(view.as_bytes()) >> 32)
    }

    fn refusal(&self, reason: String) -> StartFault {
        StartFault::ReadModel { kind: self.kind, name: self.name, reason }
    }
}
