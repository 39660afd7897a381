//! Pauses a saga whose release has replaced a name in `saga.id` while an external step is open.
//!
//! The open step may have reached the external system under the former id. If the next attempt had another id, that
//! system would take it for a second request. [`id_names`](crate::sagas::replay::id_names) tracks the names.

use super::Function;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;

impl Function {
    /// Fails if an external step is open, and the function asks for a new id in place of a recorded one.
    pub(super) fn check_ids(&self, history: &RunHistory) -> Result<(), Blocker> {
        let Some((number, warning)) = self.renamed_id(history) else { return Ok(()) };

        let step = history.step(number);
        let has_operator_decided = step.is_skipped || step.is_input_accepted;
        let is_external = |open: &u32| history.step(*open).plan.kind().is_external();
        if has_operator_decided || !self.resumed.iter().any(is_external) {
            return Ok(());
        }

        let reason = format!("{warning}, or run `sagas accept` to go on with the new one");
        // The digest is the step's own, so `sagas accept` changes nothing but `is_input_accepted`.
        Err(Blocker::by_code(reason).by_input(number, step.plan.digest))
    }

    /// The first claimed step whose plan has a name that the function seems to have replaced, and a text about that.
    pub(super) fn renamed_id(&self, history: &RunHistory) -> Option<(u32, String)> {
        history.steps.iter().zip(0..).find_map(|(step, number)| {
            let name = self.ids.in_place_of(&step.plan.ids)?;
            // The function has not got to this step, or no longer has it. So it need not have used the step's names.
            if self.unclaimed.contains(number, history) {
                return None;
            }

            let label = step.plan.label();
            let warning = format!(
                "the function calls `saga.id` with the new name `{name}` and omits a name recorded at step `{label}`; \
                 if the name was changed, external systems get another key; restore the former name"
            );
            Some((number, warning))
        })
    }
}
