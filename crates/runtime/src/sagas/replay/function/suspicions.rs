//! Warns about changes of a saga's function that may be renames, but that do not pause the saga.
//!
//! A release that adds one step and removes another looks the same as one that renames a step. If the replay lets such
//! a saga go on, there are two warnings. The rehearsal (the test replay of open sagas, as at a node's start) warns
//! before the new step runs. And when the function ends, a finding reports a step that may have run twice.

use catga_core::saga::{Action, StepRequest};

use super::Function;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::run_history::{RecordedStep, RunHistory};

impl Function {
    /// Raises a finding for the first recorded step that the function has never asked for, and that a later step may
    /// have repeated.
    ///
    /// Call this only after the function has ended. Until then, the function may still ask for the recorded step. That
    /// would show that the later step was added, and is not a repetition.
    pub(crate) fn report_repeated(&self, node: &NodeContext, history: &RunHistory) {
        for number in self.unclaimed.all() {
            let former = history.step(number);
            if has_run(former)
                && let Some(later) = self.find_repetition(number, history)
            {
                let message = format!(
                    "saga {} has run `{}` and no longer asks for its recorded step `{}`; if a release has renamed \
                     that step, it ran twice: restore its name",
                    self.stream,
                    history.step(later).plan.label(),
                    former.plan.label()
                );
                let finding = FindingCode::StepInDoubt.finding(message);
                return node.findings.warn(finding.with("command", &history.began.input.name));
            }
        }
    }

    /// Finds a step that has run after the step `former`, and may have done the same work. `former` is *unclaimed*: it
    /// is recorded, but the function has not asked for it.
    fn find_repetition(&self, former: u32, history: &RunHistory) -> Option<u32> {
        let operation = &history.step(former).plan.operation;
        // The loop goes from the function's last request to its first. `lowest` is the lowest step number so far.
        let mut lowest = u32::MAX;

        for &number in self.numbers.values().rev() {
            lowest = lowest.min(number);
            let step = history.step(number);
            // Steps are numbered in the order of their recording. If the function asks for an older step after this
            // one, a release has inserted this one.
            let is_inserted = lowest < number;
            // A step that was planned right after the result of `former` is its successor, and not its replacement.
            let is_similar = step.plan.operation == *operation && step.after != Some(former);
            if number > former && has_run(step) && (is_inserted || is_similar) {
                return Some(number);
            }
        }
        None
    }

    /// The warnings that a rehearsal reports after its replay: steps and ids that may have been renamed, and an input
    /// whose list has changed its order. They are not errors, since an added or removed step or id looks the same.
    pub(crate) fn suspected_renames(&self, history: &RunHistory) -> Vec<String> {
        let steps = self.new.values().filter_map(|request| self.suspected_rename(request, history));
        let id = self.renamed_id(history).map(|(_, warning)| warning);
        let reordered = self.reordered.map(|number| {
            format!(
                "the function asks for the step `{}` with a list in another order, and gets the recorded result",
                history.step(number).plan.label()
            )
        });
        steps.chain(id).chain(reordered).collect()
    }

    /// A warning if the new `request` is a named call or command, and an unclaimed step has the same operation.
    fn suspected_rename(&self, request: &StepRequest, history: &RunHistory) -> Option<String> {
        if !matches!(request.action, Action::Call | Action::Command(_)) {
            return None;
        }
        let name = request.name.as_ref()?;
        let number = self.unclaimed.named_with_operation(request, history)?;

        let recorded = history.step(number).plan.label();
        Some(format!(
            "the function asks for the new step `{name}` and has not asked for the recorded step `{recorded}`; \
             if that was renamed, it runs again"
        ))
    }
}

/// True for a call, command or child that has succeeded, unless an operator has skipped it.
fn has_run(step: &RecordedStep) -> bool {
    step.plan.has_effect() && step.has_succeeded() && !step.is_skipped
}
