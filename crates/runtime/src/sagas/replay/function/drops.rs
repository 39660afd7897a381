//! Pauses a saga that waits again for an event which its function has received in a future, and has then dropped.
//!
//! Suppose a `join` waits for `Paid` and `Packed`. It receives `Paid`, and then loses a `select` to a timer. The saga
//! never gets that `Paid` again, although the function has done nothing with it.
//!
//! [`dropped_events`](crate::sagas::waits::dropped_events) notes the waits to which this may have happened. A *trial*
//! then replays the function without the event. If the function still does the same work, it has not used the event.
//!
//! A *child* (a saga that this one has called) is checked like a wait, since its reply may pass on an event. This file
//! also has the trial that tells whether given steps depend on a result: `needs_result`.

use std::collections::BTreeSet;

use catga_vocabulary::saga::Action;

use super::Function;
use crate::sagas::records::event::{MissedEvents, StepKind};
use crate::sagas::records::instance::{Instance, STEPS_MAX};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::scheduler::Scheduler;

/// Each [`TrialBudget`] allows at least this many trials, however long the run is.
const TRIALS_MIN: usize = 8;

/// What the trials for dropped events have cost and shown since the function started.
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
    /// The steps that have lost no event, or that the program has marked with `may_miss_events`.
    pub(super) harmless: BTreeSet<u32>,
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

    /// Fails if a new request waits for an event that the function has dropped. That includes `saga.again`, since the
    /// next run does not get the event either.
    pub(crate) fn check_dropped_events(&mut self, history: &RunHistory) -> Result<(), Blocker> {
        let dropped = &history.dropped_events;
        let mut waits = Vec::new();
        for request in self.new.values().filter(|request| !request.may_miss_events) {
            match request.action {
                Action::Event(_) => waits.extend(dropped.repeated_by(request)),
                Action::Again(_) => waits.extend(dropped.in_doubt()),
                _ => {}
            }
        }

        for wait in waits {
            let step = history.step(wait);
            // A child has no event as its result.
            if let Some(event) = step.result().and_then(|result| result.event)
                && self.has_dropped(wait, history)
            {
                let reason = format!(
                    "step `{}` has received an event, and the function has dropped it with its future; replace the \
                     `join` by `saga.next_all((…)).within(…)`, or write `.may_miss_events()` on the wait; or run \
                     `sagas accept` to deliver the event again, or `sagas skip` to go on without it: version {} of {}",
                    step.plan.label(),
                    event.version,
                    step.plan.target
                );
                return Err(Blocker::by_event(reason).missing(wait, MissedEvents::only(event)));
            }
        }
        Ok(())
    }

    /// The children that a new request begins again, and whose first reply the function may have dropped. Each must be
    /// passed to [`check_dropped_child`](Self::check_dropped_child) before the requests are planned.
    pub(crate) fn doubted_children(&self, history: &RunHistory) -> Vec<u32> {
        let requests = self.new.values().filter(|request| {
            matches!(request.action, Action::Command(_)) && !request.may_miss_events
        });
        let repeated = requests.filter_map(|request| history.dropped_events.repeated_by(request));
        repeated
            .filter(|child| !self.drop_trials.harmless.contains(child))
            .filter(|child| !history.step(*child).is_skipped)
            .collect()
    }

    /// Fails if the function has dropped the reply of the step `child`, and that reply `has_event`.
    pub(crate) fn check_dropped_child(
        &mut self,
        child: u32,
        has_event: bool,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        if !has_event || !self.has_dropped(child, history) {
            self.drop_trials.harmless.insert(child);
            return Ok(());
        }
        let reason = format!(
            "step `{}` has received an event, and the function has dropped its reply with its future; create and pin \
             the `join` outside of its loop, or write `.may_miss_events()` on that step; or run `sagas skip` to go on \
             without the event",
            history.step(child).plan.label()
        );
        Err(Blocker::by_event(reason).at(child).until_repaired())
    }

    /// The rehearsal's warning if the function has dropped an event under a release that let it go on.
    pub(crate) fn former_drop(&mut self, history: &RunHistory) -> Option<String> {
        let excused = history.dropped_events.excused.iter().copied();
        let mut waits = excused.filter(|wait| history.step(*wait).plan.kind() == StepKind::Event);
        let wait = waits.find(|wait| self.has_dropped(*wait, history))?;
        let plan = &history.step(wait).plan;
        Some(format!(
            "the function has dropped the event `{}` of {} with its future; after another such drop, the saga pauses \
             when it waits for that event; replace the `join` by `saga.next_all((…)).within(…)`",
            plan.operation, plan.target
        ))
    }

    /// True if the function has dropped the result of the step `number`, which is a wait or a child. False if the
    /// budget allows no trial.
    ///
    /// A trial replays the function without the step's result. If the function then drops the step and still asks for
    /// all its calls and commands, it has not used the event. In contrast, if the step is part of a `join` that won its
    /// `select`, the function keeps waiting for the withheld result.
    #[cold]
    fn has_dropped(&mut self, number: u32, history: &RunHistory) -> bool {
        if self.drop_trials.harmless.contains(&number)
            || !self.drop_trials.budget_of(history, number).admit(history.steps.len())
        {
            return false;
        }

        let Ok(mut trial) = self.start_trial(history) else { return false };
        trial.withheld = Some(number);
        // A failure is ignored: after it has dropped the step, the function may take another path than the recorded
        // one.
        _ = trial.deliver_results(history);

        let needs_event = |step: &u32| {
            history.step(*step).plan.has_effect() && trial.unclaimed.contains(*step, history)
        };
        trial.dropped.contains(&number) && !self.numbers.values().any(needs_event)
    }
}
