//! The state machine of one saga. It replays the saga's function, decides what to record next, and starts the attempts
//! at steps and compensations. A *compensation* is the command that undoes a step.
//!
//! # States of a saga
//!
//! [`SagaRecord::state`](super::SagaRecord::state) derives the state from the saga's record. A *run* is one execution
//! of the function. Its *outcome* is the saga's answer, or the input that `saga.again` passes to the next run.
//!
//! | from | when | to | in |
//! |---|---|---|---|
//! | running | no attempt is running or due | waiting | [`advancing`] |
//! | waiting | a timer, an event, a child or a retry makes an attempt due | running | [`advancing`] |
//! | running, waiting | a rule is broken, a step keeps failing, or an event is in doubt | paused | [`advancing`] |
//! | paused | an operator repairs the saga, or a new owner retries it | running | [`repair`] |
//! | running, waiting | the function answers, or calls `again` | compensating | [`ending`] |
//! | running, waiting, paused | the saga is cancelled, or its deadline passes | compensating | [`advancing`] |
//! | compensating | a compensation is rejected, or keeps failing | stuck | [`advancing`] |
//! | stuck | an operator repairs the saga, or a new owner retries it | compensating | [`repair`] |
//! | compensating | nothing is left to wait for, and the function has called `again` | running | [`ending`] |
//! | compensating | nothing is left to wait for, and the saga has answered | ended | [`ending`] |
//!
//! A successful saga passes through *compensating* too, usually within one effect. *Blocked* means paused or stuck. The
//! *owner* is the node that runs the saga, usually the leader. A new owner may run a newer release.
//!
//! # States of a step
//!
//! | from | when | to | recorded as |
//! |---|---|---|---|
//! | | the function asks for the step | open | `Planned` |
//! | open | an attempt fails, and will be retried | open | the step's `Failures` |
//! | open | a breaker or a rate limit refuses an attempt | open | nothing |
//! | open | a result or the timeout arrives, and the function awaits the step | completed | `Completed` |
//! | open | an attempt has a result, but the function does not await the step | deferred | `Deferred` |
//! | deferred | the function awaits the step | completed | `Completed` |
//! | open, deferred | the function drops the step | abandoned | `Abandoned` |
//! | abandoned | the function of a new release asks for the step again | open | `Planned` |
//! | any of these | the outcome requires the step's compensation, and it succeeds | compensated | `Compensated` |
//!
//! The function *retains* a step as long as it keeps the step's future, and *awaits* the step while it also polls that
//! future. For example, it retains the pinned loser of a `select` without awaiting it. Only an awaited step makes
//! progress.
//!
//! # Where failures are retried
//!
//! - **A failed step** is retried in [`retries`]. `Machine::schedule_retry` records the time of the next attempt, and
//!   [`Attempts::runnable`] returns the step again at that time.
//! - **A failed compensation** is retried by the same two functions. [`ending`] says what differs. It also
//!   explains why the compensation of an external step (one that acts outside of the journal) may be sent again a day
//!   later.
//! - If another application runs the step or the compensation, the two functions are `Machine::schedule_remote_retry`
//!   and [`RemoteCalls::due`].
//!
//! # What the machine awaits
//!
//! The machine never commits the saga's effects itself. It collects pending writes, and the [worker](super::worker)
//! commits them. A step begins only after its *plan*, the `Planned` event that describes the step, is committed.
//!
//! - [`Machine::wake`] awaits reads of the journal: the saga's record, its cancel request, and its due *pointers* (the
//!   records that tell the scheduler when to run the saga).
//! - [`Machine::read_signals`] awaits reads of the journal too: awaited streams, children, and the records of waits.
//! - [`Machine::poll_attempts`] polls the program's handlers and calls, and the requests to other applications.
//! - [`Machine::advance`] awaits nothing. It reads the clocks, draws random numbers, and runs the saga's function.
//!
//! # A command with a `Tx` calls back into the machine
//!
//! The writes of such a command and the result of its step must commit in one effect. So the worker runs the command,
//! and the command's `propose` asks the machine for the saga's part of the effect:
//!
//! ```text
//! Worker::run_tx_command       command path                      Machine
//!   |                            |                                 |
//!   |-- try_joined ------------->| runs the handler                |
//!   |                            | enters `propose`                |
//!   |                            |-- JoinedWork::writes(answer) -->| record_result: adds `Completed`
//!   |                            |                                 | advance: adds the next `Planned`
//!   |                            |<-- the saga's pending writes ---|
//!   |                            | commits both as one effect      |
//!   |<-- offset of the effect ---|                                 |
//!   |-- Instance::committed -------------------------------------->|
//! ```
//!
//! The function has then *run ahead* of the commit. If the commit fails, the worker drops the machine and loads the
//! saga again. While other attempts are running, the callback does not advance, and returns only the step's result.
//!
//! # Modules, in reading order
//!
//! - [`run`] has the recorded state, with its results and timers. [`open_steps`] indexes the open steps.
//! - [`advancing`] is the main loop. It also sets the times at which the saga needs a worker again, or blocks the saga.
//! - [`planning`] checks and records the steps that the function asks for.
//! - [`attempts`] runs steps on this node, each as a [`step_attempt`]. In a test, [`injection`] replaces attempts.
//! - [`remote_calls`] runs steps in other applications.
//! - [`finishing`] handles the end of an attempt, here or in another application.
//! - [`retries`] schedules the next attempt, [`retry_policy`] finds a `.retry(…)`, and [`streaks`] reports failures.
//! - [`signals`] reads awaited events and children, [`event_wait`] searches one stream, and [`rounds`] decides which
//!   saga gets an event.
//! - [`ending`] ends a run, and records what its compensations have done.
//!
//! [`repair`]: super::operators::repair

mod advancing;
mod attempts;
mod ending;
mod event_wait;
mod finishing;
mod injection;
mod open_steps;
mod planning;
mod remote_calls;
mod retries;
mod retry_policy;
pub(crate) mod rounds;
mod run;
mod signals;
mod step_attempt;
mod streaks;

use std::sync::Arc;
use std::task::{Context, Poll};

use catga_vocabulary::{Fault, StreamName};

use self::attempts::Attempts;
use self::open_steps::{OpenSteps, awaited_in};
pub(super) use self::remote_calls::AwaitedCallees;
use self::remote_calls::{RemoteCalls, add_once};
use self::run::Run;
use self::signals::Signals;
use super::records::instance::Instance;
use super::records::record::Blocker;
use super::replay::function::Function;
use super::waits::dropped_children::answer_has_event;
use super::waits::paused_children::find_paused;
use super::{EventWaits, SagaRuntime, step_slots};
use crate::base::error_texts::ErrorWatch;
use crate::base::supervisor::Work;
use crate::command::commit::changed_meanwhile;
use crate::command::stored::StoredCommand;
use crate::scheduler::gate::Callee;
use crate::scheduler::refusals;
use crate::scheduler::runner::Runner;

/// One saga in memory: its recorded state, its function, and its running attempts.
pub(crate) struct Machine {
    /// What is recorded, and what the next effect will record.
    pub(super) run: Run,
    /// `None` before the function starts, after it ends, and while the saga is blocked. It is boxed because
    /// `run_function` moves it out of this field and back for each result.
    pub(super) function: Option<Box<Function>>,
    /// The attempts that run on this node.
    attempts: Attempts,
    /// The attempts that run in other applications.
    remote_calls: RemoteCalls,
    /// The key of the cancel request, cached at the first read.
    cancel_key: Option<StreamName>,
    /// True if the saga was cancelled while it was paused. It then ends without running its function again.
    has_lost_function: bool,
    /// A point in the journal before all running attempts began. An error of the program may quote personal data, so
    /// its text is withheld if a person is erased after this point.
    error_watch: ErrorWatch,
}

/// A due step or compensation whose handler takes a `Tx`. The worker runs it, since it commits an effect.
pub(super) struct TxCommand {
    pub(super) step: u32,
    pub(super) command: StoredCommand,
}

impl Machine {
    /// Creates the machine for a new or a loaded saga. It is boxed, since it passes between a caller and workers.
    pub(super) fn new(sagas: &Arc<SagaRuntime>, saga: Instance) -> Box<Self> {
        let scheduler = &sagas.scheduler;
        let now = scheduler.now();
        Box::new(Self {
            error_watch: scheduler.node.error_texts.watch(),
            run: Run {
                scheduler: Arc::clone(scheduler),
                sagas: Arc::clone(sagas),
                context: saga.history.began.context.to_context(),
                open: OpenSteps::of(&saga),
                signals: Signals::of(&saga.history, now),
                saga,
                cancel_reason: None,
                must_advance_again: false,
                attempted_below: 0,
                now,
            },
            function: None,
            cancel_key: None,
            attempts: Attempts::default(),
            remote_calls: RemoteCalls::default(),
            has_lost_function: false,
        })
    }

    /// Prepares the machine for a new worker. The worker may have missed wake-ups, so the waits are read again.
    pub(super) fn take_over(&mut self) {
        self.error_watch = self.run.scheduler.node.error_texts.watch();
        self.run.signals.note_wake_up(&self.run.saga);
        // A turn shows that the saga was parked, which happens only after each due step has had an attempt.
        if refusals::has_turn() {
            self.run.attempted_below = self.run.saga.history.steps.len() as u32;
        }
    }

    /// Notes the saga's due `pointers`, and reads its cancel request. A pointer is either an alarm that the saga has
    /// set itself, or a wake-up that announces a *signal*: an awaited event, or the end of a child saga.
    ///
    /// A later effect removes the pointers, but only after the announced signals have been read.
    pub(super) async fn wake(&mut self, pointers: &[StreamName]) -> Result<(), Fault> {
        let journal = &self.run.scheduler.node.journal;
        let saga = &mut self.run.saga;

        // Skip a pointer that no longer exists: an effect may have removed it while it was on its way to the worker.
        for pointer in pointers {
            if journal.record(pointer).await?.is_some() {
                saga.pointers.push(pointer.clone());
            }
        }

        // Fail if the saga's record has changed, so that the saga is loaded again. An operator may have *settled* a
        // step in another application (recorded whether it has run), and that step must not be sent again.
        let may_be_settled = !pointers.is_empty() && !self.remote_calls.is_empty();
        if may_be_settled && !Box::pin(saga.is_current(&**journal)).await? {
            return Err(changed_meanwhile());
        }

        let cancel_key = &*self.cancel_key.get_or_insert_with(|| saga.id.cancel_key());
        if let Some(request) = journal.record(cancel_key).await? {
            self.run.cancel_reason = Some(String::from_utf8_lossy(&request.value).into_owned());
            // The effect that ends a saga removes its cancel request. This request came too late for that, so remove it
            // now.
            if saga.has_ended() {
                saga.pending.delete(cancel_key.clone());
            }
        }

        if !saga.pointers.is_empty() && !pointers.is_empty() {
            self.run.signals.note_wake_up(saga);
        }
        Ok(())
    }

    /// Reads the events and the children that the saga waits for. The next [`advance`](Self::advance) records them.
    pub(super) async fn read_signals(&mut self, event_waits: &EventWaits) -> Result<(), Fault> {
        if !self.run.signals.doubted_children.is_empty() {
            Box::pin(self.check_doubted_children()).await?;
        }

        let saga = &mut self.run.saga;
        let function = self.function.as_deref_mut();
        let results = self.run.signals.read(&self.run.sagas, event_waits, saga, function).await?;
        self.attempts.results.extend(results);

        if let Some(blocker) = self.run.signals.blocker.take() {
            self.block(*blocker);
        } else if self.may_time_out_child() {
            Box::pin(self.pause_with_child()).await?;
        }
        Ok(())
    }

    /// Starts the attempts that are due. Returns the first due command whose handler takes a `Tx`, for the worker to
    /// run.
    pub(super) fn start_attempts(&mut self, runner: &Runner) -> Option<TxCommand> {
        let Self { run, function, attempts, remote_calls, error_watch, .. } = self;
        // Renew `error_watch` only while no attempt runs, since it must be older than every running attempt.
        if attempts.is_empty() {
            *error_watch = run.scheduler.node.error_texts.watch();
        }
        if run.saga.history.has_remote_steps {
            attempts.has_polled_function |=
                remote_calls.start(run, function.as_deref_mut(), runner);
        } else {
            remote_calls.away.clear();
        }
        attempts.start(run, function.as_deref_mut())
    }

    /// Polls the attempts. Ready if [`advance`](Self::advance) may have a result to apply.
    pub(super) fn poll_attempts(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let has_result = self.attempts.poll(&self.run, self.function.as_deref_mut(), cx);
        let has_answer = !self.remote_calls.is_empty() && self.remote_calls.poll(cx).is_ready();
        if has_result || has_answer { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Lets the supervisor report an awaited attempt that stalls.
    pub(super) fn watch_attempts(&mut self, work: &Work) {
        self.attempts.watch(&self.run, self.function.as_deref(), work);
    }

    /// True while the saga awaits a running attempt, on this node or in another application.
    pub(super) fn awaits_attempts(&self) -> bool {
        self.attempts.awaited(self.function.as_deref()).next().is_some()
            || !self.remote_calls.is_empty()
    }

    /// True if attempts are running, and all of them run in other applications.
    pub(super) fn only_calls_applications(&self) -> bool {
        self.attempts.is_empty() && !self.remote_calls.is_empty()
    }

    /// The other applications and the guards that the saga waits for. `None` if there are none, or an attempt on this
    /// node runs or waits for a slot.
    pub(super) fn awaited_callees(&self) -> Option<AwaitedCallees> {
        if !self.attempts.is_empty() || step_slots::is_lacking() {
            return None;
        }
        let mut callees = self.remote_calls.callees()?;
        callees.away.extend(self.refusing_guards());
        (!callees.called.is_empty() || !callees.away.is_empty()).then_some(callees)
    }

    /// The circuit breakers and rate limits at which steps wait for a turn.
    pub(super) fn refusing_guards(&self) -> Vec<Callee> {
        let mut guards = Vec::new();
        for (_, guard) in self.attempts.awaited_refused(&self.run, self.function.as_deref()) {
            add_once(&mut guards, guard);
        }
        guards
    }

    /// Makes the first step that waits at `guard` runnable again.
    pub(super) fn admit_refused(&mut self, guard: &Callee) {
        let first = self
            .attempts
            .awaited_refused(&self.run, self.function.as_deref())
            .find_map(|(step, callee)| (callee == guard).then_some(step));
        if let Some(step) = first {
            self.attempts.refused.remove(&step);
        }
    }

    /// Frees the slots of the attempts that the saga no longer awaits.
    pub(super) fn free_step_slots(&self) {
        step_slots::keep_for(self.attempts.awaited(self.function.as_deref()).count());
    }

    /// True if a due attempt has not been started, because its callee is away.
    pub(super) fn has_callee_away(&self) -> bool {
        !self.remote_calls.away.is_empty()
    }

    /// True if an attempt on this node is due, and has not been started.
    pub(super) fn has_local_attempt_due(&self) -> bool {
        self.attempts.runnable(&self.run, self.function.as_deref()).next().is_some()
    }

    /// True if something has happened that no effect has recorded yet.
    pub(super) fn may_advance(&self) -> bool {
        self.attempts.has_polled_function
            || !self.attempts.results.is_empty()
            || self.remote_calls.has_ended()
            || self.run.saga.has_changes()
    }

    /// True if no attempt is running, so that dropping the machine would repeat none.
    pub(super) fn is_idle(&self) -> bool {
        self.attempts.is_empty() && self.remote_calls.is_empty()
    }

    /// True if everything is recorded, and only a wake-up, an alarm or an operator lets the saga continue.
    pub(super) fn is_waiting(&self) -> bool {
        !self.run.saga.has_ended()
            && !self.run.saga.record.is_running()
            && self.is_idle()
            && !self.run.saga.has_changes()
    }

    /// Checks the children that the function wants to begin again, although it may have dropped their first reply.
    /// Pauses the saga if such a child had received an event, and used it only for that reply.
    async fn check_doubted_children(&mut self) -> Result<(), Fault> {
        for step in std::mem::take(&mut self.run.signals.doubted_children) {
            let history = &self.run.saga.history;
            let child = &history.step(step).plan.target;
            let has_event = answer_has_event(&self.run.scheduler, child).await?;
            if let Some(function) = &mut self.function
                && let Err(blocker) = function.check_dropped_child(step, has_event, history)
            {
                self.block(blocker);
            }
        }
        Ok(())
    }

    /// True if the saga has children, and a timer is due.
    fn may_time_out_child(&self) -> bool {
        if self.run.saga.history.children.is_empty() {
            return false;
        }
        let now = self.run.scheduler.now();
        self.run.timers(self.function.as_deref()).any(|timer| now.has_reached(timer.due))
    }

    /// Pauses the saga if an awaited child, or a descendant of one, is paused for an event. A timer may end that child,
    /// and the saga would go on as if the event had never come.
    async fn pause_with_child(&mut self) -> Result<(), Fault> {
        let paused = find_paused(&self.run.saga, &*self.run.scheduler.node.journal).await?;
        if paused.is_empty() {
            return Ok(());
        }

        let children = &self.run.saga.history.children;
        let reason = awaited_in(children, self.function.as_deref()).find_map(|step| {
            let plan = &self.run.step(step).plan;
            let paused_saga = paused.get(&plan.target)?;
            Some(format!(
                "step `{}` is a child that is paused since it may miss an event, or has such a descendant, and a \
                 timer is due; repair that saga, and then run `sagas retry`: {paused_saga}",
                plan.label()
            ))
        });
        if let Some(reason) = reason {
            self.block(Blocker::by_event(reason).until_repaired());
        }
        Ok(())
    }
}
