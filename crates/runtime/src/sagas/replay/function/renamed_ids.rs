//! Finds a name in `saga.id` that a release has replaced, so that an external system would get another key.

use super::Function;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;

impl Function {
    /// Fails if an external step is open, and the function asks for a new id in place of a recorded one.
    pub(super) fn check_ids(&self, history: &RunHistory) -> Result<(), Blocker> {
        let is_external = |step: &u32| history.step(*step).plan.kind().is_external();
        let Some((number, warning)) = self.renamed_id(history) else { return Ok(()) };
        let step = history.step(number);
        if step.is_skipped || step.is_input_accepted || !self.resumed.iter().any(is_external) {
            return Ok(());
        }
        let reason = format!("{warning}, or run `sagas accept` to go on with the new one");
        Err(Blocker::by_code(reason).by_input(number, step.plan.digest))
    }

    /// The first step with an id that the function has replaced by another, and a description.
    pub(super) fn renamed_id(&self, history: &RunHistory) -> Option<(u32, String)> {
        history.steps.iter().zip(0..).find_map(|(step, number)| {
            let name = self.ids.in_place_of(&step.plan.ids)?;
let label = step.plan.label();
            let warning = format!(
                "the function calls `saga.id` with the new name `{name}` and omits a name recorded at step `{label}`; \
                 if the name was changed, external systems get another key; restore the former name"
            );
            (!self.unclaimed.contains(number, history)).then_some((number, warning))
        })
    }
}
