//! Pauses a saga if a release has changed a name passed to `saga.id`.
//!
//! A recorded step may have reached an external system under the former id. That system would take another attempt
//! with the new id for a second request, and would not find the payment that a refund names.
//! [`id_names`](crate::sagas::replay::id_names) tracks the names.

use super::Function;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;

impl Function {
    /// Fails if the function asks for a new id, and has not asked for a recorded one.
    pub(super) fn check_ids(&self, history: &RunHistory) -> Result<(), Blocker> {
        let Some(name) = self.ids.first_new() else { return Ok(()) };
        let Some(number) = self.step_with_omitted_id(history) else { return Ok(()) };

        let plan = &history.step(number).plan;
        let reason = format!(
            "the function calls `saga.id` with the new name `{name}` and omits a name recorded at step `{}`; if the \
             name was changed, external systems get another key; restore the call with the former name, even if its \
             id is unused, or run `sagas accept` to go on with the new one",
            plan.label()
        );
        // `sagas accept` stores the digest given here as the step's input digest, and sets `is_input_accepted`, which
        // skips this check. Only that flag is wanted, so give the digest that the step already has.
        Err(Blocker::by_code(reason).by_input(number, plan.digest))
    }

    /// The rehearsal's warning if an omitted id will pause the saga once the function asks for a new one.
    pub(crate) fn foresee_renamed_id(&self, history: &RunHistory) -> Option<String> {
        let label = history.step(self.step_with_omitted_id(history)?).plan.label();
        Some(format!(
            "the function omits a name of `saga.id` that is recorded at step `{label}`, so the saga pauses when it \
             uses a new name; restore the call with the former name"
        ))
    }

    /// The first step whose plan records the name of an id that the function has not asked for.
    fn step_with_omitted_id(&self, history: &RunHistory) -> Option<u32> {
        if self.ids.are_all_asked() {
            return None;
        }
        (0..history.steps.len() as u32).find(|number| {
            let step = history.step(*number);
            let has_operator_decided = step.is_skipped || step.is_input_accepted;
            // The function has not reached an unclaimed step or no longer has it, so it is no surprise that the step's
            // ids are unused.
            self.ids.omits_one_of(&step.plan.ids)
                && !has_operator_decided
                && !self.unclaimed.contains(*number, history)
        })
    }
}
