//! Reports an event that a function has got in a future which it has then dropped.

use super::Function;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::{Instance, STEPS_MAX};
use crate::sagas::records::run_history::RunHistory;
use crate::scheduler::Scheduler;

/// The trials that a run of any length gets after one start of its function. Each is a replay.
const TRIALS_MIN: usize = 8;

/// The cost of the trials after one start of a function. A limit keeps it from growing with the square of the steps.
#[derive(Debug, Default)]
pub(super) struct DropTrials {
    events: Budget,
    /// For children beside which another was abandoned. Rounds whose `join` wins do not use it up.
    parted_children: Budget,
    other_children: Budget,
}

#[derive(Debug, Default)]
struct Budget {
    count: usize,
    steps: usize,
}

impl DropTrials {
    fn budget_of(&mut self, history: &RunHistory, wait: u32) -> &mut Budget {
        let step = history.step(wait);
        if step.plan.kind() == StepKind::Event {
            return &mut self.events;
        }
        let (earlier, later) = history.steps.split_at(wait as usize);
        let mut beside = earlier.iter().rev().take_while(|it| it.after == step.after).chain(later);
        match beside.any(|it| it.is_abandoned && it.plan.kind() == StepKind::Child) {
            true => &mut self.parted_children,
            false => &mut self.other_children,
        }
    }
}

impl Budget {
    /// Counts a trial of `steps`. False beyond [`TRIALS_MIN`] trials and the steps of the longest run.
    fn admit(&mut self, steps: usize) -> bool {
        self.count += 1;
        self.steps += steps;
        self.count <= TRIALS_MIN || self.steps <= STEPS_MAX
    }
}

impl Function {
    /// False if the function of `saga` asks for all of `steps` without the result of `wait`.
    pub(crate) fn needs_result(
        scheduler: &Scheduler,
        saga: &Instance,
        wait: u32,
        steps: &[u32],
    ) -> bool {
        let catalog = &scheduler.catalog;
        let history = &saga.history;
        let build = scheduler.node.host.build_id();
        let Ok(mut trial) = Self::new(catalog, saga.id.stream(), history, build) else {
            return true;
        };
        trial.withheld = Some(wait);
        _ = trial.deliver_results(history);
        steps.iter().any(|step| trial.unclaimed.contains(*step, history))
    }

    /// Replays the function without the event of the wait `number`. It is a finding if the function then drops that
    /// wait and still asks for all its calls and commands. A `join` that has won would go on waiting.
    #[cold]
    pub(crate) fn report_dropped(&mut self, node: &NodeContext, history: &RunHistory, number: u32) {
        let plan = &history.step(number).plan;
        let event = match plan.kind() {
            StepKind::Child => format!("an event through the child `{}`", plan.operation),
            _ if plan.name.is_some() => return,
            _ => format!("the event `{}` of {}", plan.operation, plan.target),
        };
        if !self.drop_trials.budget_of(history, number).admit(history.steps.len()) {
            // A healthy loop of children with a timeout gets here too.
            if plan.kind() == StepKind::Child {
                return;
            }
            let message = format!(
                "saga {} may have dropped a future that had got {event}, and its run is too long to \
                 check that; call `saga.again` after fewer rounds, or give the wait a name",
                self.stream
            );
            let finding = FindingCode::SagaEventsUnchecked.finding(message);
            return node.findings.warn(finding.with("command", &history.began.input.name));
        }
        let Ok(mut trial) = self.trial(history) else {
            return;
        };
        trial.withheld = Some(number);
        // After the drop, the function may take another path, on which it fails.
        _ = trial.deliver_results(history);
        let needs_event = |step: &u32| {
            history.step(*step).plan.has_effect() && trial.unclaimed.contains(*step, history)
        };
        if trial.dropped.contains(&number) && !self.numbers.values().any(needs_event) {
            let message = format!(
                "saga {} has dropped a future that had got {event}, and does not get that event again; \
                 keep a `join` outside of its loop, or give the wait a name if that is intended",
                self.stream
            );
            let finding = FindingCode::SagaEventDropped.finding(message);
            node.findings.warn(finding.with("command", &history.began.input.name));
        }
    }
}
