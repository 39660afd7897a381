//! Records the steps that a saga's function asks for, and those that it drops.
//!
//! The function makes a *request* for each step. A request that matches no recorded step gets a
//! [`Plan`], which is recorded as the event `Planned`. The same effect has what the step needs in order
//! to begin: the record of its wait for an event, the start of its child saga, or the name of the other application
//! that runs it. A step that this node could not run pauses the saga before it begins.

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::{Action, RequestId, StepRequest};
use catga_vocabulary::{Due, EncodedCommand};

use super::attempts::{Attempts, PARALLEL_MAX};
use super::run::Run;
use crate::base::stored_texts::cancel_reason;
use crate::calls::RemoteWork;
use crate::calls::request::check_names_of_work;
use crate::command::catalog::Handler;
use crate::command::stored::StoredCommand;
use crate::sagas::SagaId;
use crate::sagas::records::event::{Plan, RunStart, SagaChange, StepKind};
use crate::sagas::records::instance::{Instance, RUN_BYTES_MAX, STEPS_MAX};
use crate::sagas::records::record::Blocker;
use crate::sagas::replay::function::{Function, OpenRequest};
use crate::sagas::replay::unclaimed::kind_of;
use crate::sagas::waits::event_waits::{wait_key, wait_value};
use crate::scheduler::stored_command::{check_size, to_stored};
use crate::scheduler::time::{Clock, Time};

/// A command's payload is kept in its plan, where operators can see it, if it has at most this many bytes.
const INPUT_BYTES_MAX: usize = 512;

/// No further step is planned once the saga's uncommitted writes (its *pending effect*) have this size. The log accepts
/// entries of up to 16 MiB.
const EFFECT_BYTES_MAX: usize = 7 << 20;

impl Run {
    /// Records the steps that the function has dropped, and those that it has asked for. Returns the input of the next
    /// run if the function has called `again`.
    pub(super) fn plan_requests(
        &mut self,
        function: &mut Function,
        attempts: &mut Attempts,
    ) -> Result<Option<StoredCommand>, Blocker> {
        for step in std::mem::take(&mut function.dropped) {
            if self.step(step).is_open() {
                // Make the note for operators first: it summarizes the step's failures, which `release` removes.
                let note = self.note_of(step);
                self.release(step, attempts);
                self.push_noted(step, SagaChange::Abandoned(()), note);
            }
        }

        // A cancelled saga begins no more steps. It still records the requests that decide what is compensated.
        if self.cancel_reason.is_some() {
            function.resumed.clear();
            function.new.retain(|_, request| {
                matches!(request.action, Action::Keep(_) | Action::Compensation(_))
            });
        }

        for step in std::mem::take(&mut function.resumed) {
            if let Some(OpenRequest { request, .. }) = function.open.get(&step) {
                self.resume(step, request).map_err(Blocker::by_code)?;
            }
        }

        if self.saga.history.dropped_events.may_have_doubts() {
            function.check_dropped_events(&self.saga.history)?;
            // Only a child's history shows whether it has received an event. Loading it is async, so the requests wait
            // until `Machine::read_signals` has done that.
            self.signals.doubted_children = function.doubted_children(&self.saga.history);
            if !self.signals.doubted_children.is_empty() {
                self.signals.is_unread = true;
                return Ok(None);
            }
        }

        while let Some((id, request)) = function.new.pop_first() {
            if let Action::Again(input) = &request.action {
                return self.next_input(input).map(Some).map_err(Blocker::by_code);
            }
            self.plan_request(function, id, request).map_err(Blocker::by_code)?;
        }
        Ok(None)
    }

    /// Records the function's calls of `saga.keep`, `saga.compensate` and `saga.deadline` before the saga pauses.
    ///
    /// If a paused saga is cancelled, its function does not run again. So its history must say what to compensate.
    pub(super) fn plan_before_pause(&mut self, function: &mut Function) {
        while let Some((id, request)) = function.new.pop_first() {
            if kind_of(&request).is_some_and(|kind| !kind.has_result()) {
                let keeps_unplanned_steps = matches!(&request.action, Action::Keep(kept)
                    if kept.iter().any(|id| !function.numbers.contains_key(id)));

                // Ignore an error: the saga is about to pause for another error anyway, and the next replay will run
                // into this one again.
                let _ = self.plan_request(function, id, request);

                // A `keep` that names steps without a plan is recorded without them. The next replay then records it
                // again, with all its steps. So clear the record's build id: if the same build appeared to ask for two
                // different `keep`s, its function would count as nondeterministic.
                if keeps_unplanned_steps {
                    self.saga.record.build = None;
                }
            }
        }
    }

    /// Records a new step for `request`, and tells the function the number of that step.
    fn plan_request(
        &mut self,
        function: &mut Function,
        id: RequestId,
        request: Box<StepRequest>,
    ) -> Result<(), String> {
        let mut plan = self.new_plan(&request, function)?;
        plan.ids = function.ids.take_new();

        // Name this build in the saga's record if it has planned all steps of the run. Otherwise name no build.
        let step = self.saga.history.steps.len() as u32;
        let build = self.scheduler.node.host.build_id();
        self.saga.record.build = if step == 0 || self.is_same_build() { build } else { None };

        self.record_plan(step, plan, &request);
        self.bind_step(step, &request);
        function.bind(id, request, step, &self.saga.history);
        Ok(())
    }

    /// Stops the work of an open step: drops its attempt and its failures, and removes its wait or cancels its child.
    pub(super) fn release(&mut self, step: u32, attempts: &mut Attempts) {
        attempts.remove(step);
        let Instance { id, history, failures, pending, .. } = &mut self.saga;
        failures.remove(step);

        let plan = &history.step(step).plan;
        if plan.kind() == StepKind::Event {
            pending.delete(wait_key(&plan.target, step, id));
        } else if history.children.contains(&step) && !Failpoint::ChildOutlivesParent.is_active() {
            let reason = cancel_reason::BY_PARENT;
            SagaId::named(&plan.target).cancel(reason, &self.scheduler.commands, pending);
        }
    }

    /// Continues a recorded step that has no result yet. A replay has matched the function's `request` to this step.
    ///
    /// The step is planned again in three cases. A new release may ask for a step that was abandoned, it may have
    /// another kind of handler for the step's command, or it may have moved a wait into a `next_all` with a time limit.
    fn resume(&mut self, step: u32, request: &StepRequest) -> Result<(), String> {
        let recorded = self.saga.history.step(step);
        let kind = match recorded.plan.kind() {
            // A child saga that has begun stays a child, whatever handler its command has in this release.
            StepKind::Child => StepKind::Child,
            // The handler takes a `Tx` in this release. But an earlier attempt without one may have had its effect, so
            // the step must still be compensated as one that acts outside of the journal.
            StepKind::PlainCommand if self.step_kind_of(request)? == StepKind::Command => {
                StepKind::PlainCommand
            }
            _ => self.step_kind_of(request)?,
        };
        self.signals.is_unread |= kind.is_wait();

        let is_in_group =
            matches!(&request.action, Action::Event(matcher) if matcher.group.is_some());
        let added_limit =
            if is_in_group && recorded.plan.due.is_none() { request.within } else { None };
        if recorded.is_abandoned || kind != recorded.plan.kind() || added_limit.is_some() {
            // Clear `is_queued` for a child. The flag delays the time limit until the first attempt, and a child has no
            // attempts, so its limit would never begin.
            let is_queued = recorded.plan.is_queued && kind != StepKind::Child;
            let added_due = added_limit.map(|within| self.now.time_of(Due::After(within)));
            let due = recorded.plan.due.or(added_due);
            let plan = Plan { kind: kind.into(), is_queued, due, ..recorded.plan.clone() };
            self.record_plan(step, plan, request);
        }

        self.saga.has_former_waits |= kind == StepKind::Event;
        self.bind_step(step, request);
        Ok(())
    }

    /// If another application runs the step's command, *binds* the step to it: records a `Called` event that names that
    /// application.
    ///
    /// A step stays as it is if it is bound already, has begun a child, or has a deferred result (one that arrived
    /// while the function did not await the step).
    fn bind_step(&mut self, step: u32, request: &StepRequest) {
        let recorded = self.step(step);
        if let Action::Command(command) = &request.action
            && self.has_links()
            && recorded.plan.kind() != StepKind::Child
            && recorded.deferred.is_none()
            && !recorded.is_remote()
        {
            self.bind_if_imported(step, command.into(), request.is_detached);
        }
    }

    /// Records which other application runs `command`. Returns false, and records nothing, if this application runs it.
    ///
    /// `command` is the command of `step`, or its compensation once the run has an outcome.
    pub(super) fn bind_if_imported(
        &mut self,
        step: u32,
        command: StoredCommand,
        is_detached: bool,
    ) -> bool {
        let Some(application) = self.scheduler.catalog.callee_of(&command) else {
            return false;
        };

        // A compensation that was rejected or withdrawn gets here again. `round` counts those earlier calls, so that
        // each new call has a new idempotency key.
        let round = self.step(step).remote.as_ref().map_or(0, |remote| remote.compensation_rounds);
        let work = RemoteWork {
            application,
            command: command.name,
            since_ms: self.now.wall.as_millis(),
            round,
            is_detached,
        };
        self.push(step, SagaChange::Called(Box::new(work)));
        true
    }

    /// Records `plan`. The same effect gets the record of the step's wait for an event, or the start of its child.
    fn record_plan(&mut self, step: u32, mut plan: Plan, request: &StepRequest) {
        let commands = &self.scheduler.commands;
        let saga = &mut self.saga;
        match &request.action {
            Action::Event(matcher) => {
                let key = wait_key(&plan.target, step, &saga.id);
                saga.pending.put(key, wait_value(&self.sagas, matcher));
                // Ask for a search of the stream. The event may have happened already, and would then cause no wake-up.
                self.signals.is_unread = true;
            }
            // Begin the child, unless the plan already names one as its `target`. That happens when a step is planned
            // again.
            Action::Command(input) if plan.kind() == StepKind::Child && plan.target.is_empty() => {
                let child_id = saga.id.child(&input.name, &saga.origin(step, plan.identity()));
                child_id.name().clone_into(&mut plan.target);

                let inherited = saga.start_of_child();
                let start = RunStart {
                    input: input.into(),
                    context: saga.history.began.context.clone(),
                    digest: request.digest,
                    parent: Some(saga.id.name().to_owned()),
                    id_key: saga.history.began.id_key,
                    id_salt: saga.history.began.id_salt,
                    id_shard: saga.history.began.id_shard,
                    ..inherited
                };
                let mut child = Instance::begin(commands, child_id, start);

                // The effect has the child's name five times: in an event, a record, a pointer and two conditions.
                saga.pending_bytes += child.pending_bytes + 5 * child.id.name().len();
                saga.pending.append(child.take_writes());
            }
            _ => {}
        }
        self.push(step, SagaChange::Planned(Box::new(plan)));
    }

    /// Checks and encodes the `input` that `saga.again` passes to the next run.
    fn next_input(&self, input: &EncodedCommand) -> Result<StoredCommand, String> {
        let own = &self.saga.history.began.input.name;
        if input.name != *own {
            return Err(format!(
                "`saga.again` takes the saga's own command `{own}`, not `{}`",
                input.name
            ));
        }
        to_stored(&self.scheduler.commands, input)
    }

    /// The plan for a `request` that matches no recorded step.
    fn new_plan(&self, request: &StepRequest, function: &Function) -> Result<Plan, String> {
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
            check_size(&self.scheduler.node, command)?;
            check_names_of_work(&self.scheduler.commands, command, &self.context)?;
        }
        Ok(plan)
    }

    /// The kind of step that `request` becomes on this node. For a command, that depends on its handler.
    ///
    /// Fails if this node cannot run the step.
    fn step_kind_of(&self, request: &StepRequest) -> Result<StepKind, String> {
        // The events of a stream that belongs to another shard never reach this journal.
        if let Action::Event(matcher) = &request.action {
            let checked = self.scheduler.node.copied.admit_on_shard(&matcher.stream);
            checked.map_err(|fault| format!("the wait cannot end here: {}", fault.message()))?;
        }
        let Action::Command(command) = &request.action else {
            return Ok(kind_of(request).expect("`again` is no step"));
        };

        check_size(&self.scheduler.node, command)?;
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
