//! The current run of a saga, as its events describe it: the start, the steps with their results, and the outcome.
//!
//! A node builds the history when it loads a saga, and keeps it up to date with each new event. The replay of the
//! function and the decisions of the machine read the history, and not the events.
//!
//! - [`recorded_step`] has what is known of one step.
//! - [`fold`] applies an event to the history.
//! - [`compensation`] decides which steps are compensated, and in which order.

mod compensation;
mod fold;
mod recorded_step;

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::Timestamp;

pub(crate) use self::recorded_step::RecordedStep;
use super::event::{RunStart, StepKind, StoredResult};
use super::remote_step::SettledSteps;
use crate::command::stored::StoredCommand;
use crate::sagas::waits::dropped_events::DroppedEvents;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::time::Time;

/// The current run of a saga, folded from its events.
#[derive(Debug, Default)]
pub(crate) struct RunHistory {
    /// The start of the run. Its `cursors` (the last received event of each name in each stream) are updated as the run
    /// receives events.
    pub(crate) began: RunStart,
    pub(crate) began_at: Timestamp,
    /// The steps, indexed by their numbers.
    pub(crate) steps: Vec<RecordedStep>,
    /// `Some` once the function has ended or the saga was cancelled.
    pub(crate) outcome: Option<RunOutcome>,
    /// `Some` once the saga has ended, which is after its children and its compensations.
    pub(crate) ended_at: Option<Timestamp>,
    /// The steps that have begun a child saga which has not ended yet.
    pub(crate) children: BTreeSet<u32>,
    /// True once a step has begun a child, even if that child has ended since.
    pub(crate) has_children: bool,
    /// The steps that were sent to another application, which has not said yet whether it has run them.
    pub(crate) unsettled: BTreeSet<u32>,
    /// What other applications have answered so far; `None` before the first `Settled` event.
    pub(crate) settled: Option<Box<SettledSteps>>,
    /// True once a step or a compensation was sent to another application.
    pub(crate) has_remote_steps: bool,
    /// True if a remote step is `detached`. The other compensations do not wait for such a step, so it may be
    /// compensated out of order.
    has_detached_steps: bool,
    /// The earliest time that the function has set with `saga.deadline`.
    pub(crate) deadline: Option<Time>,
    /// The total size of the run's events after `Began`.
    pub(crate) bytes: usize,
    /// True if retention has forgotten the input and the steps.
    pub(crate) is_forgotten: bool,
    /// True if earlier runs have stored [cursors](crate::sagas::waits::cursors) in separate records. Those cursors are
    /// missing from `began.cursors`.
    pub(crate) has_stored_cursors: bool,
    /// The names of the cursors that have changed since the run began its last child. When the run begins another
    /// child, they are stored as records, so that the child skips the events that this run has received.
    pub(crate) unshared_cursors: BTreeSet<String>,
    /// The highest offset among the events that the run has received.
    pub(crate) last_event: Option<u64>,
    /// True once a step other than a timer has a result.
    pub(crate) has_result_besides_timers: bool,
    /// The waits whose event may be lost: the wait has received it, but the function may then have dropped the future
    /// around the wait, as when a `join` loses a `select`.
    pub(crate) dropped_events: DroppedEvents,
    /// For each [cursor](super::event::Plan::cursor_name), the version up to which an operator has given the saga the
    /// events that it would have missed.
    pub(crate) accepted_events: BTreeMap<String, u64>,
    /// The [identities](RecordedStep::identity) of the requests that an operator has declared as separate steps.
    pub(crate) added_steps: BTreeSet<u64>,
    /// The number of steps with each [identity](RecordedStep::identity).
    steps_by_identity: BTreeMap<u64, u32>,
    /// The last step that has sent each command, by the hash of the command's name.
    last_commands: BTreeMap<u64, LastCommand>,
    /// The most recently completed step.
    last_completed: Option<u32>,
    /// The number of results so far.
    result_count: u32,
    /// The step whose compensation has most recently run or been skipped. Compensations run in reverse order, so only
    /// earlier steps can still need one. `None` if the run has detached steps, which break that order.
    last_compensated: Option<usize>,
}

/// How the function of a run has ended.
#[derive(Debug)]
pub(crate) enum RunOutcome {
    /// The function has returned, or the saga was cancelled. The caller gets this answer.
    Answered(StoredResult),
    /// The function has called `saga.again` with this input for the next run.
    Continued(StoredCommand),
}

/// The last step that has sent a given command. It is used to compute [`RecordedStep::is_next_round`] for the next step
/// with that command.
#[derive(Debug)]
struct LastCommand {
    step: u32,
    /// The run's [`last_event`](RunHistory::last_event) when the step was planned.
    last_event: Option<u64>,
}

impl RunHistory {
    /// Panics if the step does not exist.
    pub(crate) fn step(&self, number: u32) -> &RecordedStep {
        &self.steps[number as usize]
    }

    /// The answer of the saga; `None` while the function runs, or if it has called `saga.again`.
    pub(crate) fn answer(&self) -> Option<&StoredResult> {
        match &self.outcome {
            Some(RunOutcome::Answered(answer)) => Some(answer),
            _ => None,
        }
    }

    /// The number of steps before `number` that have this `identity`. `number` may refer to the next step, which is not
    /// planned yet.
    pub(crate) fn repetition(&self, number: u32, identity: u64) -> u32 {
        match self.steps.get(number as usize) {
            None => self.steps_by_identity.get(&identity).copied().unwrap_or_default(),
            Some(step) if step.identity == identity => step.repetition,
            // The step's name or input has changed since its first plan, so its stored count is for another identity.
            Some(_) => {
                let earlier = &self.steps[..number as usize];
                earlier.iter().filter(|step| step.identity == identity).count() as u32
            }
        }
    }

    /// True if a [downtime](crate::scheduler::downtime), a time in which no node ran, may make a pending timer, timeout
    /// or deadline due earlier.
    pub(super) fn counts_downtimes(&self) -> bool {
        let pending = self.steps.iter().filter(|step| step.completion.is_none());
        let mut due_times = pending.filter_map(|step| step.plan.due);
        self.outcome.is_none() && due_times.any(|due| due.set_after.is_some())
    }

    /// Makes the timers, timeouts and deadlines due earlier by the time in which no node ran.
    pub(super) fn apply_downtimes(&mut self, downtimes: &Downtimes) {
        for step in &mut self.steps {
            step.plan.due = step.plan.due.map(|due| downtimes.apply(due));
        }

        let deadlines = self.steps.iter().filter(|step| step.plan.kind() == StepKind::Deadline);
        self.deadline = deadlines.filter_map(|step| step.plan.due).min_by_key(|due| due.ms);
    }
}
