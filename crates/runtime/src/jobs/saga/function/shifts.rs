//! Finds a command that has moved to another name, as when steps are named by their index in a list that has changed.

use std::collections::BTreeSet;

use catga_core::saga::{Action, StepRequest};

use super::Function;
use crate::command::catalog::Catalog;
use crate::jobs::saga::record::Blocker;
use crate::jobs::saga::run_history::RunHistory;
use crate::jobs::saga::unclaimed::Likeness;

/// The named commands that the function has asked for with another input than the recorded one.
#[derive(Default)]
pub(super) struct ChangedInputs {
    /// Their recorded digests and their steps.
    recorded: BTreeSet<(u64, u32)>,
    asked: Vec<StepRequest>,
}

impl ChangedInputs {
    pub(super) const fn is_empty(&self) -> bool {
        self.asked.is_empty()
    }

    /// Notes that `request` gets the step `number`, which is recorded with one of `digests`.
    pub(super) fn note(&mut self, request: &StepRequest, number: u32, digests: &[u64]) {
        if matches!(request.action, Action::Command(_)) && !digests.contains(&request.digest) {
            self.recorded.extend(digests.iter().map(|digest| (*digest, number)));
            self.asked.push(request.clone());
        }
    }
}

impl Function {
    /// Fails if a new or changed command is recorded under a name that now has another input.
    pub(super) fn check_shifts(
        &self,
        catalog: &Catalog,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let mut requests = self.changed.asked.iter().chain(self.new.values().map(|it| &**it));
        requests.try_for_each(|request| self.check_shift(request, catalog, history))
    }

    /// The same for one request.
    pub(super) fn check_shift(
        &self,
        request: &StepRequest,
        catalog: &Catalog,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let same = self.changed.recorded.range((request.digest, 0)..=(request.digest, u32::MAX));
        let found = same.map(|it| it.1).find(|number| {
            let step = history.step(*number);
            !step.is_skipped
                && matches!(request.action, Action::Command(_))
                && step.plan.operation == request.operation
                && self.unclaimed.likeness(catalog, history, *number, request) != Likeness::Other
        });
        let Some(number) = found else { return Ok(()) };
        let plan = &history.step(number).plan;
        let reason = format!(
            "step `{}` has the command and the input of the recorded step `{}`, which now has another input; give \
             each command its former name, or run `sagas skip` if they are separate steps",
            request.label(),
            plan.label()
        );
        // With `asked` and no digest, `accept` is refused: the recorded step cannot serve both names.
        let (name, asked) = (plan.name.clone(), Some(Box::default()));
        Err(Blocker { step: Some(number), name, asked, ..Blocker::by_code(reason) })
    }
}
