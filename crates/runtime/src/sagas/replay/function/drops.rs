//! Reports an event that a saga's function has received in a future which it has then dropped.
//!
//! Suppose a `join` waits for `Paid` and `Packed`. It receives `Paid`, and then loses a `select` to a timer. The saga
//! never gets that `Paid` again, although the function has done nothing with it.
//!
//! [`dropped_events`](crate::sagas::waits::dropped_events) notes the waits to which this may have happened. A *trial*
//! then replays the function without the event. If the function still does the same work, it has not used the event.
//!
//! A *child* (a saga that this one has called) is checked like a wait, since its reply may pass on an event. This file
//! also has the trial that tells whether given steps depend on a result: `needs_result`.

use super::Function;
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::{Instance, STEPS_MAX};
use crate::sagas::records::run_history::RunHistory;
use crate::scheduler::Scheduler;

/// Each [`TrialBudget`] allows at least this many trials, however long the run is.
const TRIALS_MIN: usize = 8;

/// What the trials for dropped events have cost since the function started.
///
/// Each trial replays the whole run. Without a limit, a loop that needs a trial in each iteration would take quadratic
/// time.
#[derive(Debug, Default)]
pub(super) struct DropTrials {
    /// The budget for trials that withhold the event of a wait.
    events: TrialBudget,
    /// The budget for trials that withhold a child's reply, if a parallel or later child was abandoned. An event is
    /// most likely lost in this case. With a shared budget, the loop iterations whose `join` wins its `select` could
    /// leave no trials for it.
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
    /// Counts a trial that replays this many `steps`, and returns whether it may run. The first [`TRIALS_MIN`] trials
    /// always may. Later ones may as long as all trials together have at most [`STEPS_MAX`] steps.
    fn admit(&mut self, steps: usize) -> bool {
        self.trials += 1;
        self.steps += steps;
        self.trials <= TRIALS_MIN || self.steps <= STEPS_MAX
    }
}

impl Function {
    /// Runs a trial that withholds the result of the step `wait`. Returns true if the function of `saga` then fails to
    /// reach at least one of `steps`. Also true if this build cannot start the function.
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
    /// A trial replays the function without the step's result. If the function then drops the step and still asks for
    /// all its calls and commands, it has not used the event. In contrast, if the step is part of a `join` that won its
    /// `select`, the function keeps waiting for the withheld result.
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
            // The budget is used up. Do not report that for a child: even a correct loop that runs children with a
            // timeout uses up its budget.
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
