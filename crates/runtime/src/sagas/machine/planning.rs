//! Records the steps that a saga's function asks for, and those that it drops.
//!
//! The function makes a *request* for each step. A request that matches no recorded step gets a
//! [plan](super::new_plan), which is recorded as the event `Planned`. The same effect has what the step needs in order
//! to begin: the record of its wait for an event, the start of its child saga, or the name of the other application
//! that runs it.

use catga_core::EncodedCommand;
use catga_core::saga::{Action, RequestId, StepRequest};
use catga_journal::failpoints::Failpoint;

use super::attempts::Attempts;
use super::run::Run;
use crate::base::stored_texts::cancel_reason;
use crate::calls::RemoteJob;
use crate::command::stored::StoredCommand;
use crate::sagas::SagaId;
use crate::sagas::records::event::{Plan, RunStart, SagaChange, StepKind};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::replay::function::{Function, OpenRequest};
use crate::sagas::replay::unclaimed::kind_of;
use crate::sagas::waits::event_waits::{wait_key, wait_value};
use crate::scheduler::stored_command::to_stored;

impl Run {
    /// Records the steps that the function has dropped, and those that it has asked for. Returns the input of the next
    /// run if the function has called `again`.
    pub(super) fn plan_requests(
        &mut self,
        function: &mut Function,
        attempts: &mut Attempts,
    ) -> Result<Option<StoredCommand>, Blocker> {
        // A replay treats steps that were planned at the same time as parallel. So these plans may get a slightly
        // later time, which sets them apart from the steps of another release.
        let actual_wall = self.now.wall;
        if !function.new.is_empty() {
            self.now.wall = function.time_of_batch(actual_wall, &self.saga.history);
        }
        let planned = self.plan_batch(function, attempts);
        self.now.wall = actual_wall;
        planned
    }

    fn plan_batch(
        &mut self,
        function: &mut Function,
        attempts: &mut Attempts,
    ) -> Result<Option<StoredCommand>, Blocker> {
        for step in std::mem::take(&mut function.dropped) {
            if self.step(step).is_open() {
                // The note is made from the step's failures, which `release` removes.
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

        while let Some((id, request)) = function.new.pop_first() {
            if let Action::Again(input) = &request.action {
                self.report_events_dropped_in_run(function);
                return self.next_input(input).map(Some).map_err(Blocker::by_code);
            }
            self.plan_request(function, id, request).map_err(Blocker::by_code)?;
        }
        Ok(None)
    }

    /// Records the `keep`, compensation and deadline requests of a function that is about to pause.
    ///
    /// If a paused saga is cancelled, its function does not run again. So its history must say what to compensate.
    pub(super) fn plan_before_pause(&mut self, function: &mut Function) {
        while let Some((id, request)) = function.new.pop_first() {
            if kind_of(&request).is_some_and(|kind| !kind.has_result()) {
                let keeps_unplanned_steps = matches!(&request.action, Action::Keep(kept)
                    if kept.iter().any(|id| !function.numbers.contains_key(id)));

                // The saga pauses with the error that it already has. The next replay finds an error of this plan
                // again.
                let _ = self.plan_request(function, id, request);

                // The next replay records this `keep` again, with all its steps. If the record still named this build,
                // that difference would count as a nondeterministic function.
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
        self.check_repeated_wait(&plan, function);

        // The record names a build only as long as that one build has planned all steps of the run.
        let step = self.saga.history.steps.len() as u32;
        let build = self.scheduler.node.host.build_id();
        self.saga.record.build = if step == 0 || self.is_same_build() { build } else { None };

        self.record_plan(step, plan, &request);
        self.bind_step(step, &request);
        function.bind(id, request, step, &self.saga.history);
        Ok(())
    }

    /// Checks for a lost event if `plan` repeats an earlier wait whose result the function may have dropped.
    ///
    /// For example, a `join` receives `Paid` and then loses a `select`. A second wait for `Paid` does not get that
    /// event.
    fn check_repeated_wait(&mut self, plan: &Plan, function: &mut Function) {
        if plan.kind().is_wait()
            && let Some(earlier) = self.saga.history.dropped_events.repeated_by(plan)
        {
            if plan.kind() == StepKind::Event {
                function.report_dropped(&self.scheduler.node, &self.saga.history, earlier);
            } else {
                // Only the history of the earlier child shows whether it had received an event. That takes a read.
                self.signals.doubted_children.push(earlier);
                self.signals.is_unread = true;
            }
        }
    }

    /// Checks each event that the function may have dropped, before `again` ends the run. The next run does not get
    /// these events either.
    fn report_events_dropped_in_run(&self, function: &mut Function) {
        let history = &self.saga.history;
        for wait in history.dropped_events.in_doubt() {
            if history.step(wait).plan.kind() == StepKind::Event {
                function.report_dropped(&self.scheduler.node, history, wait);
            }
        }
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
            SagaId::of_job(&plan.target).cancel(reason, &self.scheduler.commands, pending);
        }
    }

    /// Continues a recorded step without a result, which a replay of the function has matched to `request`.
    ///
    /// The step is planned again in two cases. A new release may ask for a step that was abandoned, or it may have
    /// another kind of handler for the step's command.
    fn resume(&mut self, step: u32, request: &StepRequest) -> Result<(), String> {
        let recorded = self.saga.history.step(step);
        let kind = match recorded.plan.kind() {
            // The child has begun, whatever handler its command has in this release.
            StepKind::Child => StepKind::Child,
            // The handler takes a `Tx` in this release. But an earlier attempt without one may have had its effect, so
            // the step must still be compensated as an external one.
            StepKind::PlainCommand if self.step_kind_of(request)? == StepKind::Command => {
                StepKind::PlainCommand
            }
            _ => self.step_kind_of(request)?,
        };
        self.signals.is_unread |= kind.is_wait();

        if recorded.is_abandoned || kind != recorded.plan.kind() {
            // The time limit of a queued step begins with its first attempt. A child has no attempts, so it must not
            // stay queued.
            let is_queued = recorded.plan.is_queued && kind != StepKind::Child;
            let plan = Plan { kind: kind.into(), is_queued, ..recorded.plan.clone() };
            self.record_plan(step, plan, request);
        }

        self.saga.has_former_waits |= kind == StepKind::Event;
        self.bind_step(step, request);
        Ok(())
    }

    /// Binds an open step to the application that runs its command, if the command is imported.
    ///
    /// A step stays as it is if it is bound already, has begun a child, or has a deferred result.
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

        // A compensation that was rejected or withdrawn is bound again. The next round gives it a new idempotency key.
        let round = self.step(step).remote.as_ref().map_or(0, |remote| remote.compensation_rounds);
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

    /// Records `plan`. The same effect gets the record of the step's wait for an event, or the start of its child.
    fn record_plan(&mut self, step: u32, mut plan: Plan, request: &StepRequest) {
        let commands = &self.scheduler.commands;
        let saga = &mut self.saga;
        match &request.action {
            Action::Event(matcher) => {
                let key = wait_key(&plan.target, step, &saga.id);
                saga.pending.put(key, wait_value(&self.sagas, matcher));
                // The event may have happened already, and then causes no wake-up.
                self.signals.is_unread = true;
            }
            // If the plan has a target, the step is being planned again, and its child exists.
            Action::Command(input) if plan.kind() == StepKind::Child && plan.target.is_empty() => {
                let child_id = saga.id.child(&input.name, &saga.origin(step, plan.identity()));
                child_id.job().clone_into(&mut plan.target);

                let inherited = saga.start_of_child();
                let start = RunStart {
                    input: input.into(),
                    context: saga.history.began.context.clone(),
                    digest: request.digest,
                    parent: Some(saga.id.job().to_owned()),
                    id_salt: saga.history.began.id_salt,
                    ..inherited
                };
                let mut child = Instance::begin(commands, child_id, start);

                // The effect has the child's name five times: in an event, a record, a pointer and two conditions.
                saga.pending_bytes += child.pending_bytes + 5 * child.id.job().len();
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
}
