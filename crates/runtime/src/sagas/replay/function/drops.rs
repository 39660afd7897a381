//! Reports an event that a saga's function has received in a future which it has then dropped.
//!
//! Suppose a `join` waits for `Paid` and `Packed`. It receives `Paid`, and then loses a `select` to a timer. The saga
//! never gets that `Paid` again, although the function has done nothing with it.
//!
//! [`dropped_events`](crate::sagas::waits::dropped_events) notes the waits to which this may have happened. A trial
//! then replays the function without the event. If the function still does the same work, it has not used the event.

use super::Function;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::{Instance, STEPS_MAX};
use crate::sagas::records::run_history::RunHistory;
use crate::scheduler::Scheduler;

/// The number of trials that each budget allows, however long the run is.
const TRIALS_MIN: usize = 8;

/// What the trials for dropped events have cost since the function started.
///
/// Each trial replays the whole run. Without a limit, a loop with one trial in each round would cost the square of its
/// steps.
#[derive(Debug, Default)]
pub(super) struct DropTrials {
    /// For waits for events.
    events: TrialBudget,
    /// For a child that has replied while a parallel or later child was abandoned, which is the likely case of a lost
    /// event. The budget is separate, so that rounds whose `join` wins do not use it up.
    children_beside_abandoned: TrialBudget,
    other_children: TrialBudget,
}

/// The number of requested trials, and the sum of their steps.
#[derive(Debug, Default)]
struct TrialBudget {
    trials: usize,
    steps: usize,
}

impl DropTrials {
    /// The budget for a trial without the result of the step `wait`.
    fn budget_of(&mut self, history: &RunHistory, wait: u32) -> &mut TrialBudget {
        let step = history.step(wait);
        if step.plan.kind() == StepKind::Event {
            return &mut self.events;
        }

        let (earlier, later) = history.steps.split_at(wait as usize);
        let parallel = earlier.iter().rev().take_while(|other| other.after == step.after);
        let has_abandoned_child = parallel
            .chain(later)
            .any(|other| other.is_abandoned && other.plan.kind() == StepKind::Child);
        if has_abandoned_child {
            &mut self.children_beside_abandoned
        } else {
            &mut self.other_children
        }
    }
}

impl TrialBudget {
    /// Counts a trial of `steps`, and returns whether it may run. The first [`TRIALS_MIN`] trials always may. Later
    /// ones may as long as all trials together have at most [`STEPS_MAX`] steps.
    fn admit(&mut self, steps: usize) -> bool {
        self.trials += 1;
        self.steps += steps;
        self.trials <= TRIALS_MIN || self.steps <= STEPS_MAX
    }
}

impl Function {
    /// True if the function of `saga` needs the result of the step `wait` to get to one of `steps`, as a trial without
    /// that result shows. Also true if this build cannot start the function.
    pub(crate) fn needs_result(
        scheduler: &Scheduler,
        saga: &Instance,
        wait: u32,
        steps: &[u32],
    ) -> bool {
        let history = &saga.history;
        let build = scheduler.node.host.build_id();
        let Ok(mut trial) = Self::new(&scheduler.catalog, saga.id.stream(), history, build) else {
            return true;
        };

        trial.withheld = Some(wait);
        _ = trial.deliver_results(history);
        steps.iter().any(|step| trial.unclaimed.contains(*step, history))
    }

    /// Raises a finding if the function has dropped the event of the step `number`, which is a wait or a child.
    ///
    /// A trial replays the function without the step's result. The event was not used if the function then drops the
    /// step, and still asks for all its calls and commands. A `join` that had won its `select` would go on waiting
    /// instead.
    #[cold]
    pub(crate) fn report_dropped(&mut self, node: &NodeContext, history: &RunHistory, number: u32) {
        let plan = &history.step(number).plan;
        let event = match plan.kind() {
            StepKind::Child => format!("an event through the child `{}`", plan.operation),
            // By naming a wait, the program says that it may drop the event on purpose.
            _ if plan.name.is_some() => return,
            _ => format!("the event `{}` of {}", plan.operation, plan.target),
        };

        if !self.drop_trials.budget_of(history, number).admit(history.steps.len()) {
            // A correct loop of children with a timeout uses up its budget too, so that is no reason for a finding.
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

        let Ok(mut trial) = self.start_trial(history) else { return };
        trial.withheld = Some(number);
        // A failure is ignored: after it has dropped the step, the function may take another path than the recorded
        // one.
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
