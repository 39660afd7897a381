//! Records the steps that the function asks for, and those that it drops.

use catga_core::saga::{Action, RequestId, StepRequest};
use catga_core::{Due, EncodedCommand};
use catga_journal::failpoints::Failpoint;

use super::attempts::{Attempts, PARALLEL_MAX};
use super::run::Run;
use crate::base::stored_texts::cancel_reason;
use crate::calls::RemoteJob;
use crate::command::catalog::Handler;
use crate::command::stored::StoredCommand;
use crate::sagas::SagaId;
use crate::sagas::records::event::{Plan, RunStart, SagaChange, StepKind};
use crate::sagas::records::instance::{Instance, RUN_BYTES_MAX, STEPS_MAX};
use crate::sagas::records::record::Blocker;
use crate::sagas::replay::function::Function;
use crate::sagas::replay::unclaimed::kind_of;
use crate::sagas::waits::event_waits::{wait_key, wait_value};
use crate::scheduler::stored_command::{check_size, to_stored};
use crate::scheduler::time::{Clock, Time};

/// The maximum size of a command that its plan keeps for operators.
const INPUT_BYTES_MAX: usize = 512;

/// The effect size at which planning stops. The log accepts entries of up to 16 MiB.
const EFFECT_BYTES_MAX: usize = 7 << 20;

impl Run {
    /// Records the steps that the function has dropped and asked for. Returns the input of the next run, if it has
    /// asked for one.
    pub(super) fn plan_requests(
        &mut self,
        function: &mut Function,
        attempts: &mut Attempts,
    ) -> Result<Option<StoredCommand>, Blocker> {
        let wall = self.now.wall;
        if !function.new.is_empty() {
            self.now.wall = function.time_of_batch(wall, &self.saga.history);
        }
        let planned = self.plan_batch(function, attempts);
        self.now.wall = wall;
        planned
    }

    fn plan_batch(
        &mut self,
        function: &mut Function,
        attempts: &mut Attempts,
    ) -> Result<Option<StoredCommand>, Blocker> {
        for step in std::mem::take(&mut function.dropped) {
            if self.saga.history.step(step).is_open() {
                let note = self.note_of(step);
                self.release(step, attempts);
                self.push_noted(step, SagaChange::Abandoned(()), note);
            }
        }
        if self.cancel.is_some() {
            function.resumed.clear();
            function.new.retain(|_, request| {
                matches!(request.action, Action::Keep(_) | Action::Compensation(_))
            });
        }
        for step in std::mem::take(&mut function.resumed) {
            if let Some((_, request)) = function.open.get(&step) {
                self.resume(step, request).map_err(Blocker::by_code)?;
            }
        }
        while let Some((id, request)) = function.new.pop_first() {
            if let Action::Again(input) = &request.action {
                for wait in self.saga.history.dropped_events.in_doubt() {
                    if self.saga.history.step(wait).plan.kind() == StepKind::Event {
                        function.report_dropped(&self.scheduler.node, &self.saga.history, wait);
                    }
                }
                return self.next_input(input).map(Some).map_err(Blocker::by_code);
            }
            self.plan_request(function, id, request).map_err(Blocker::by_code)?;
        }
        Ok(None)
    }

    /// Records the `keep`, compensation and deadline requests of a function that is about to pause. A paused saga is
    /// cancelled without its function, so its history must say what to compensate.
    pub(super) fn plan_before_pause(&mut self, function: &mut Function) {
        while let Some((id, request)) = function.new.pop_first() {
            if kind_of(&request).is_some_and(|kind| !kind.has_result()) {
                let is_partial = matches!(&request.action, Action::Keep(kept)
                    if kept.iter().any(|id| !function.numbers.contains_key(id)));
                // The saga pauses with the first error. The next replay finds this error again.
                let _ = self.plan_request(function, id, request);
                if is_partial {
                    // The next replay records it again with all its steps. That must not count as nondeterminism.
                    self.saga.record.build = None;
                }
            }
        }
    }

    fn plan_request(
        &mut self,
        function: &mut Function,
        id: RequestId,
        request: Box<StepRequest>,
    ) -> Result<(), String> {
        let mut plan = self.new_plan(&request, function)?;
        plan.ids = function.ids.take_new();
        if plan.kind().is_wait()
            && let Some(wait) = self.saga.history.dropped_events.repeated_by(&plan)
        {
            if plan.kind() == StepKind::Event {
                function.report_dropped(&self.scheduler.node, &self.saga.history, wait);
            } else {
                self.signals.doubted_children.push(wait);
                self.signals.is_unread = true;
            }
        }
        let step = self.saga.history.steps.len() as u32;
        let build = self.scheduler.node.host.build_id();
        self.saga.record.build = build.filter(|_| step == 0 || self.is_same_build());
        self.record_plan(step, plan, &request);
        self.bind_step(step, &request);
        function.bind(id, request, step, &self.saga.history);
        Ok(())
    }

    /// Drops the attempt and the wait of an open step, and cancels its child.
    pub(super) fn release(&mut self, step: u32, attempts: &mut Attempts) {
        attempts.remove(step);
        let Instance { id, history, failures, pending, .. } = &mut self.saga;
        failures.remove(step);
        let plan = &history.step(step).plan;
        if plan.kind() == StepKind::Event {
            pending.delete(wait_key(&plan.target, step, id));
        } else if history.children.contains(&step) && !Failpoint::ChildOutlivesParent.is_active() {
            let reason = cancel_reason::BY_PARENT;
            SagaId::of_job(&plan.target).cancel(reason, &self.scheduler.commands, pending);
        }
    }

    fn new_plan(&self, request: &StepRequest, function: &Function) -> Result<Plan, String> {
        let may_be_compensated = |step: &u32| {
            let step = self.saga.history.step(*step);
            step.plan.compensation.is_some() && step.compensation.is_none()
        };
        // A `keep` that removes a compensation is exempt from the limits. There is at most one per compensation.
        let removes_compensation = matches!(&request.action, Action::Keep(kept)
            if kept.iter().filter_map(|id| function.numbers.get(id)).any(may_be_compensated));
        if !removes_compensation {
            self.check_room()?;
        }
        let mut plan = Plan {
            kind: self.kind_of(request)?.into(),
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
                plan.schema = command.schema;
                if command.payload.len() <= INPUT_BYTES_MAX {
                    plan.input = command.payload.clone();
                } else {
                    plan.order = (self.scheduler.catalog.get(&command.name)?.schemas.order)(
                        &command.payload,
                    );
                }
            }
            // A past date is stored unchanged, so that later events are ordered after it.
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
        if let Some(command) = compensation {
            let stored = plan.compensation.insert(command.into());
            // Checked before the step runs, since it could not be compensated otherwise.
            let entry = self.scheduler.catalog.entry_of_compensation(stored)?;
            entry.check_type(&self.scheduler.node, command);
            check_size(&self.scheduler.commands, command)?;
        }
        Ok(plan)
    }

    /// True if a new step may have to wait for its first attempt: behind other steps, or for the next owner.
    fn may_be_queued(&self, kind: StepKind, operation: &str) -> bool {
        let is_imported = || self.scheduler.catalog.imported(operation).is_some();
        let has_most_calls = self.saga.history.unsettled.len() >= PARALLEL_MAX;
        let is_crowded = match kind {
            StepKind::Command if is_imported() => has_most_calls,
            StepKind::Command if has_most_calls && self.scheduler.catalog.is_sharded(operation) => {
                true
            }
            StepKind::Command => !self.open.commands.is_empty() || !self.open.retries.is_empty(),
            // A command may take one of the slots.
            _ if kind.is_external() => {
                self.open.external.len() + self.open.retries.len() + 1 >= PARALLEL_MAX
            }
            _ => return false,
        };
        is_crowded || self.scheduler.is_draining()
    }

    /// Replans an open step if a new release awaits it after it was abandoned, or has another kind of handler for it.
    fn resume(&mut self, step: u32, request: &StepRequest) -> Result<(), String> {
        let recorded = self.saga.history.step(step);
        let kind = match recorded.plan.kind() {
            StepKind::Child => StepKind::Child,
            // An attempt may have had its effect, so the step is still compensated as an external one.
            StepKind::PlainCommand if self.kind_of(request)? == StepKind::Command => {
                StepKind::PlainCommand
            }
            _ => self.kind_of(request)?,
        };
        self.signals.is_unread |= kind.is_wait();
        if recorded.is_abandoned || kind != recorded.plan.kind() {
            // A child has no attempt that would start its time.
            let is_queued = recorded.plan.is_queued && kind != StepKind::Child;
            let plan = Plan { kind: kind.into(), is_queued, ..recorded.plan.clone() };
            self.record_plan(step, plan, request);
        }
        self.saga.has_former_waits |= kind == StepKind::Event;
        self.bind_step(step, request);
        Ok(())
    }

    /// Binds an open step that has neither a callee, a child nor a result, if its command is imported.
    fn bind_step(&mut self, step: u32, request: &StepRequest) {
        let recorded = self.saga.history.step(step);
        if let Action::Command(command) = &request.action
            && !self.sagas.calls.links.0.is_empty()
            && recorded.plan.kind() != StepKind::Child
            && recorded.deferred.is_none()
            && !recorded.is_remote()
        {
            self.bind_if_imported(step, command.into(), request.is_detached);
        }
    }

    /// Binds `step`, or its compensation once the function has ended, if another application has the `command`.
    pub(super) fn bind_if_imported(
        &mut self,
        step: u32,
        command: StoredCommand,
        is_detached: bool,
    ) -> bool {
        let Some(application) = self.scheduler.catalog.callee_of(&command) else {
            return false;
        };
        let round = self.saga.history.step(step).remote.as_ref().map_or(0, |it| it.undo_rounds);
        let job = RemoteJob {
            application,
            command: command.name,
            since_ms: self.now.wall.as_millis(),
            round,
            is_detached,
        };
        self.push(step, SagaChange::Called(Box::new(job)));
        true
    }

    /// Records a plan together with the wait for its event, or the start of its child.
    fn record_plan(&mut self, step: u32, mut plan: Plan, request: &StepRequest) {
        let commands = &self.scheduler.commands;
        let saga = &mut self.saga;
        match &request.action {
            Action::Event(matcher) => {
                saga.pending
                    .put(wait_key(&plan.target, step, &saga.id), wait_value(&self.sagas, matcher));
                self.signals.is_unread = true;
            }
            Action::Command(input) if plan.kind() == StepKind::Child && plan.target.is_empty() => {
                let child = saga.id.child(&input.name, &saga.origin(step, plan.identity()));
                child.job().clone_into(&mut plan.target);
                let inherited = saga.start_of_child();
                let began = RunStart {
                    input: input.into(),
                    context: saga.history.began.context.clone(),
                    digest: request.digest,
                    parent: Some(saga.id.job().to_owned()),
                    id_salt: saga.history.began.id_salt,
                    ..inherited
                };
                let mut child = Instance::begin(commands, child, began);
                // Its name is in an event, a record, a pointer and two conditions.
                saga.pending_bytes += child.pending_bytes + 5 * child.id.job().len();
                saga.pending.append(child.take_writes());
            }
            _ => {}
        }
        self.push(step, SagaChange::Planned(Box::new(plan)));
    }

    fn kind_of(&self, request: &StepRequest) -> Result<StepKind, String> {
        let Action::Command(command) = &request.action else {
            if let Action::Event(matcher) = &request.action {
                let own = self.scheduler.node.copied.check_shard(&matcher.stream);
                own.map_err(|fault| format!("the wait cannot end here: {}", fault.message()))?;
            }
            return Ok(kind_of(request).expect("`again` is no step"));
        };
        check_size(&self.scheduler.commands, command)?;
        let entry = self.scheduler.catalog.get(&command.name)?;
        entry.check_type(&self.scheduler.node, command);
        Ok(match entry.handler {
            Handler::Durable | Handler::Imported(_) => StepKind::Command,
            Handler::Saga(_) if request.retry.is_some() => {
                return Err(format!(
                    "step `{}` is a saga, which runs once; give the `retry` to its own steps",
                    request.label()
                ));
            }
            _ if entry.is_sharded()
                && self.scheduler.catalog.callee_of(&command.into()).is_some() =>
            {
                StepKind::Command
            }
            Handler::Plain(_) => StepKind::PlainCommand,
            Handler::Saga(_) => StepKind::Child,
        })
    }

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

    fn check_room(&self) -> Result<(), String> {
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
