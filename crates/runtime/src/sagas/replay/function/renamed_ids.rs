//! Pauses a saga if a release has changed a name passed to `saga.id` while an external step is open. An external step
//! acts outside of the journal: it is a `saga.run`, or a command whose handler takes no `Tx`.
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
        // `sagas accept` stores the digest given here as the step's input digest, and sets `is_input_accepted`, which
        // skips this check. Only that flag is wanted, so give the digest that the step already has.
        Err(Blocker::by_code(reason).by_input(number, step.plan.digest))
    }

    /// Finds the first step whose plan records a `saga.id` name that the function seems to have replaced. Returns the
    /// step's number and a warning.
    pub(super) fn renamed_id(&self, history: &RunHistory) -> Option<(u32, String)> {
        history.steps.iter().zip(0..).find_map(|(step, number)| {
            let name = self.ids.in_place_of(&step.plan.ids)?;
            // Skip a step that the function has not asked for in this replay. The function has not reached it yet or no
            // longer has it, so it is no surprise that the step's id names are unused.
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
