//! Reports the possible renames that do not pause a saga.

use catga_core::saga::Action;

use super::Function;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::run_history::{RecordedStep, RunHistory};

impl Function {
    /// Reports a step that the ended function has never asked for, if a later one may have repeated it. Before the end,
    /// that later step may be an added one.
    pub(crate) fn report_repeated(&self, node: &NodeContext, history: &RunHistory) {
        let has_run = |step: &RecordedStep| {
            step.plan.has_effect() && step.has_succeeded() && !step.is_skipped
        };
        for number in self.unclaimed.all().into_iter().filter(|it| has_run(history.step(*it))) {
            let former = &history.step(number).plan;
            let mut lowest = u32::MAX;
            let repeats = self.numbers.values().rev().find(|later| {
                lowest = lowest.min(**later);
                let step = history.step(**later);
                let is_inserted = lowest < **later;
                let is_similar =
                    step.plan.operation == former.operation && step.after != Some(number);
                **later > number && has_run(step) && (is_inserted || is_similar)
            });
            let Some(later) = repeats else { continue };
            let message = format!(
                "saga {} has run `{}` and no longer asks for its recorded step `{}`; if a release has renamed that \
                 step, it ran twice: restore its name",
                self.stream,
                history.step(*later).plan.label(),
                former.label()
            );
            let finding = FindingCode::StepInDoubt.finding(message);
            return node.findings.warn(finding.with("command", &history.began.input.name));
        }
    }

    /// Describes suspected renames after a replay. They are only warnings: an added or removed step or id looks the
    /// same.
    pub(crate) fn suspected_renames(&self, history: &RunHistory) -> Vec<String> {
        let steps = self.new.values().filter_map(|request| {
            let name = request.name.as_ref().filter(|_| matches!(request.action, Action::Call | Action::Command(_)))?;
            let recorded = history.step(self.unclaimed.named_like(request, history)?).plan.label();
            Some(format!(
                "the function asks for the new step `{name}` and has not asked for the recorded step `{recorded}`; \
                 if that was renamed, it runs again"
            ))
        });
        let id = self.renamed_id(history).map(|(_, warning)| warning);
        let reordered = self.reordered.map(|number| {
            format!(
                "the function asks for the step `{}` with a list in another order, and gets the recorded result",
                history.step(number).plan.label()
            )
        });
        steps.chain(id).chain(reordered).collect()
    }
}
