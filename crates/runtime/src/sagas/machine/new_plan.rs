//! Builds the [`Plan`] for a step that a saga's function asks for, and checks that this node could run the step.
//!
//! Nothing is recorded here; [`planning`](super::planning) does that. An error is a text for operators, and pauses the
//! saga before the step begins.

use catga_vocabulary::Due;
use catga_vocabulary::saga::{Action, StepRequest};

use super::attempts::PARALLEL_MAX;
use super::run::Run;
use crate::calls::request::check_names_of_work;
use crate::command::catalog::Handler;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::instance::{RUN_BYTES_MAX, STEPS_MAX};
use crate::sagas::replay::function::Function;
use crate::sagas::replay::unclaimed::kind_of;
use crate::scheduler::stored_command::check_size;
use crate::scheduler::time::{Clock, Time};

/// A command's payload is kept in its plan, where operators can see it, if it has at most this many bytes.
const INPUT_BYTES_MAX: usize = 512;

/// No further step is planned once the saga's uncommitted writes (its *pending effect*) have this size. The log accepts
/// entries of up to 16 MiB.
const EFFECT_BYTES_MAX: usize = 7 << 20;

impl Run {
    /// The plan for a `request` that matches no recorded step.
    pub(super) fn new_plan(
        &self,
        request: &StepRequest,
        function: &Function,
    ) -> Result<Plan, String> {
        // `saga.keep()` cancels the compensations of the steps that have succeeded. If it cancels at least one, skip
        // the limits on the run's size. The run still cannot grow without end, since each compensation can be cancelled
        // only once.
        if !self.removes_compensation(request, function) {
            self.check_limits()?;
        }

        let mut plan = Plan {
            kind: self.step_kind_of(request)?.into(),
            operation: request.operation.to_owned(),
            digest: request.digest,
            name: request.name.clone(),
            due: request.within.map(|within| self.now.time_of(Due::After(within))),
            ..Plan::default()
        };
        plan.is_queued =
            request.within.is_some() && self.may_be_queued(plan.kind(), request.operation);

        let mut compensation = request.compensation.as_ref();
        match &request.action {
            Action::Command(command) => {
                check_names_of_work(&self.scheduler.commands, command, &self.context)?;
                plan.schema = command.schema;
                if command.payload.len() <= INPUT_BYTES_MAX {
                    plan.input = command.payload.clone();
                } else {
                    let schemas = self.scheduler.catalog.get(&command.name)?.schemas;
                    plan.order = (schemas.order)(&command.payload);
                    plan.shape = schemas.stored_shape();
                }
            }
            // Store the date unchanged, even if it is in the past. The timer then wins against any event that came
            // after that date.
            Action::Timer(Due::At(at)) => plan.due = Some(Time::new(Clock::Wall, at.as_millis())),
            Action::Timer(due) | Action::Deadline(due) => plan.due = Some(self.now.time_of(*due)),
            Action::Event(matcher) => plan.target = matcher.stream.to_string(),
            Action::Compensation(command) => compensation = Some(command),
            Action::Keep(kept) => {
                plan.kept.extend(kept.iter().filter_map(|id| function.numbers.get(id)))
            }
            Action::Call | Action::Again(_) => {}
        }
        if matches!(plan.kind(), StepKind::Timer | StepKind::Deadline | StepKind::Compensation) {
            plan.build = Some(self.scheduler.node.host.build_id().unwrap_or_default());
        }

        // The compensation is checked before the step runs. Afterwards it would be too late to refuse the step.
        if let Some(command) = compensation {
            let stored = plan.compensation.insert(command.into());
            let entry = self.scheduler.catalog.entry_of_compensation(stored)?;
            entry.check_type(command)?;
            check_size(&self.scheduler.commands, command)?;
            check_names_of_work(&self.scheduler.commands, command, &self.context)?;
        }
        Ok(plan)
    }

    /// The kind of step that `request` becomes on this node. For a command, that depends on its handler.
    ///
    /// Fails if this node cannot run the step.
    pub(super) fn step_kind_of(&self, request: &StepRequest) -> Result<StepKind, String> {
        // The events of a stream that belongs to another shard never reach this journal.
        if let Action::Event(matcher) = &request.action {
            let checked = self.scheduler.node.copied.admit_on_shard(&matcher.stream);
            checked.map_err(|fault| format!("the wait cannot end here: {}", fault.message()))?;
        }
        let Action::Command(command) = &request.action else {
            return Ok(kind_of(request).expect("`again` is no step"));
        };

        check_size(&self.scheduler.commands, command)?;
        let entry = self.scheduler.catalog.get(&command.name)?;
        entry.check_type(command)?;

        let runs_in_other_shard =
            || entry.is_sharded() && self.scheduler.catalog.callee_of(&command.into()).is_some();
        match entry.handler {
            Handler::Durable | Handler::Imported(_) => Ok(StepKind::Command),
            Handler::Saga(_) if request.retry.is_some() => Err(format!(
                "step `{}` is a saga, which runs once; give the `retry` to its own steps",
                request.label()
            )),
            // Another shard is another application, so the command is planned like any command that another application
            // runs.
            _ if runs_in_other_shard() => Ok(StepKind::Command),
            Handler::Plain(_) => Ok(StepKind::PlainCommand),
            Handler::Saga(_) => Ok(StepKind::Child),
        }
    }

    /// True if `request` is a `keep` that covers a step whose compensation could still run.
    fn removes_compensation(&self, request: &StepRequest, function: &Function) -> bool {
        let Action::Keep(kept) = &request.action else { return false };
        let mut kept_steps = kept.iter().filter_map(|id| function.numbers.get(id));
        kept_steps.any(|number| {
            let step = self.step(*number);
            step.plan.compensation.is_some() && step.compensation.is_none()
        })
    }

    /// True if a new step may have to wait for its first attempt. It may wait behind other steps or, if this node is
    /// shutting down, for the node that takes over.
    fn may_be_queued(&self, kind: StepKind, operation: &str) -> bool {
        let catalog = &self.scheduler.catalog;
        let open = &self.open;
        let are_remote_slots_full = self.saga.history.unsettled.len() >= PARALLEL_MAX;

        let is_behind_others = match kind {
            StepKind::Command if catalog.imported(operation).is_some() => are_remote_slots_full,
            // A sharded command may run in another application, or here.
            StepKind::Command if are_remote_slots_full && catalog.is_sharded(operation) => true,
            // Commands with a `Tx` run one at a time.
            StepKind::Command => !open.commands.is_empty() || !open.retries.is_empty(),
            // At most `PARALLEL_MAX` steps run at once. The `+ 1` allows for a running command with a `Tx`.
            _ if kind.is_external() => open.external.len() + open.retries.len() + 1 >= PARALLEL_MAX,
            // The other kinds have no attempts.
            _ => return false,
        };
        is_behind_others || self.scheduler.is_draining()
    }

    /// Fails if the run or the pending effect has no room for another step.
    fn check_limits(&self) -> Result<(), String> {
        let steps = self.saga.history.steps.len();
        let bytes = self.saga.history.bytes;
        if steps >= STEPS_MAX || bytes >= RUN_BYTES_MAX {
            return Err(format!(
                "the run has {steps} steps of {bytes} bytes, and the limits are {STEPS_MAX} and {RUN_BYTES_MAX}; \
                 begin another run with `saga.again(…)`"
            ));
        }
        if self.saga.pending_bytes >= EFFECT_BYTES_MAX {
            return Err(format!(
                "the function begins steps of more than {EFFECT_BYTES_MAX} bytes at once; begin fewer at a time"
            ));
        }
        Ok(())
    }
}
