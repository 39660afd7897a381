//! Starts and polls the attempts that a saga makes on this node, both at steps and at compensations. Also watches them
//! for stalls and timeouts, and chooses which result is recorded next.
//!
//! | the step is | its attempt runs |
//! |---|---|
//! | a `saga.run` call | within the future of the saga's function |
//! | a command without a `Tx` | as a future in [`Attempts`] |
//! | a command with a `Tx` | in the worker, one at a time, since it commits an effect |
//!
//! A retry begins here like a first attempt: [`Attempts::runnable`] returns a failed step or compensation again at the
//! time that [`retries`](super::retries) has recorded.
//!
//! A step stays due while it has no [slot](step_slots), and while it is *refused*: a circuit breaker or a rate limit has
//! turned its last attempt away. Neither is recorded.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};

use futures_util::FutureExt;

use super::TxCommand;
use super::injection::injected_attempt;
use super::open_steps::awaited_in;
use super::run::Run;
use super::step_attempt::{StepAttempt, lagging_views};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::supervisor::Work;
use crate::command::catalog::{AttemptResult, Handler, PlainAttempt};
use crate::command::jobs::CurrentWork;
use crate::sagas::replay::function::{Function, OpenRequest};
use crate::sagas::step_slots;
use crate::scheduler::gate::Callee;
use crate::scheduler::time::Time;

/// The maximum number of a saga's steps that run at once. A step that waits for its retry does not count.
pub(super) const PARALLEL_MAX: usize = 256;

/// The attempts of one saga that run on this node, and the results that wait to be recorded.
#[derive(Default)]
pub(super) struct Attempts {
    /// The attempts at `saga.run` calls and at commands without a `Tx`, by step. An attempt stays until its end is
    /// recorded.
    running: BTreeMap<u32, StepAttempt>,
    /// The refused steps, with the gate at which each waits for a turn.
    pub(super) refused: BTreeMap<u32, Callee>,
    /// The results of handlers and of waits, in the order in which they are to be recorded.
    pub(super) results: VecDeque<UnrecordedResult>,
    /// True if the function was polled since the machine has last advanced. A call within it may have ended, or it may
    /// ask for new steps, so the machine must advance again.
    pub(super) has_polled_function: bool,
}

/// How an attempt, a wait or a timer has ended, before the machine has recorded that.
pub(super) struct UnrecordedResult {
    pub(super) step: u32,
    pub(super) result: AttemptResult,
}

impl Attempts {
    /// True if no attempt is running. Results may still wait to be recorded.
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn get(&self, step: u32) -> Option<&StepAttempt> {
        self.running.get(&step)
    }

    pub(super) fn remove(&mut self, step: u32) -> Option<StepAttempt> {
        self.refused.remove(&step);
        self.running.remove(&step)
    }

    pub(super) fn clear(&mut self) {
        self.running.clear();
        self.refused.clear();
        self.results.clear();
    }

    /// The steps for which a first attempt or a retry is due. Once the run has an outcome (its function has ended or
    /// was cancelled), this yields at most one step: the next one to compensate.
    pub(super) fn runnable(
        &self,
        run: &Run,
        function: Option<&Function>,
    ) -> impl Iterator<Item = u32> {
        let is_due = move |step: &u32| {
            !self.running.contains_key(step)
                && !self.refused.contains_key(step)
                && run.saga.failures.is_due(*step, run.now)
        };

        // Commands with a `Tx` run one at a time, and so do compensations. A cancelled saga begins no more steps.
        let may_begin_steps = function.is_some() && run.cancel_reason.is_none();
        let serial_step = if may_begin_steps {
            awaited_in(&run.open.commands, function).find(is_due)
        } else {
            run.next_local_compensation().filter(is_due)
        };

        let free_slots = if may_begin_steps {
            let taken = self.awaited(function).count() + usize::from(serial_step.is_some());
            PARALLEL_MAX.saturating_sub(taken)
        } else {
            0
        };
        let parallel_steps =
            awaited_in(&run.open.external, function).filter(is_due).take(free_slots);
        serial_step.into_iter().chain(parallel_steps)
    }

    /// The refused steps that would otherwise be [runnable](Self::runnable).
    pub(super) fn awaited_refused(
        &self,
        run: &Run,
        function: Option<&Function>,
    ) -> impl Iterator<Item = (u32, &Callee)> {
        let is_awaited = move |step: u32| match function {
            Some(function) => run.cancel_reason.is_none() && function.awaits(step),
            None => run.next_local_compensation() == Some(step),
        };
        let refused = self.refused.iter().map(|(step, callee)| (*step, callee));
        refused.filter(move |(step, _)| is_awaited(*step))
    }

    /// Starts the attempts that are due. Returns the first due command whose handler takes a `Tx`, for the worker to
    /// run.
    pub(super) fn start(
        &mut self,
        run: &mut Run,
        mut function: Option<&mut Function>,
    ) -> Option<TxCommand> {
        let mut tx_command = None;
        for step in self.runnable(run, function.as_deref()).collect::<Vec<_>>() {
            if needs_slot(run, step, function.as_deref()) && !step_slots::try_take() {
                run.enqueue(step, function.as_deref());
                continue;
            }
            // Skip the step if the function no longer awaits it, as after it has lost a `select`. `runnable` only knows
            // that the step was polled earlier; `probe` polls the function again to find out.
            if let Some(function) = &mut function {
                self.has_polled_function = true;
                if !function.probe(step) {
                    continue;
                }
            }

            let scheduler = &*run.scheduler;
            let command = run.command_of(step, function.as_deref());
            let inject =
                |hook| injected_attempt(scheduler, hook, &run.saga, step, command.as_ref());
            let injected = run.sagas.hook.as_deref().and_then(inject);
            let journal = scheduler.journal();
            let mut views = None;
            let handler = match command {
                // The hook of a test has replaced the attempt.
                _ if injected.is_some() => injected,
                Some(command) => match scheduler.catalog.handler(&command.name) {
                    Some(Handler::Plain(handle)) => {
                        let context = run.context_of_attempt(step);
                        let work = CurrentWork::of_handler(journal, run.saga.cause_of_step(step));
                        let attempt =
                            handle(command.payload, context, journal.applied().get(), work);
                        Some(attempt.map(PlainAttempt::for_step).boxed())
                    }
                    _ => {
                        tx_command.get_or_insert(TxCommand { step, command });
                        continue;
                    }
                },
                // The step is a `saga.run` call. If the views lag, `poll` starts the call once they have caught up.
                None => {
                    let function = function.as_deref_mut().expect("a call has a function");
                    run.saga.set_cause_of_calls(journal, function);
                    views = lagging_views(scheduler, &run.saga, step);
                    let request_id = function.open[&step].id;
                    let failed_attempts = run.saga.failures.attempts(step);
                    if failed_attempts > 0 {
                        function.driver.set_failed_attempts(request_id, failed_attempts);
                    }
                    if views.is_none() {
                        function.driver.start_call(request_id);
                    }
                    None
                }
            };

            let timeout = if run.has_own_time_limit(step, function.as_deref()) {
                None
            } else {
                Some(run.now.after(scheduler.node.limits.attempt_timeout))
            };
            let started = scheduler.node.tracer.as_ref().map(|tracer| tracer.host().now());
            let span = run.span(step);
            let attempt = StepAttempt { timeout, handler, views, span, started, watched: None };
            self.running.insert(step, attempt);
            run.dequeue(step, function.as_deref());
        }

        step_slots::drop_unneeded();

        // Return no command if events are pending, as when `dequeue` has just started a step's time limit. The
        // command's effect cannot carry those events, so the worker commits them first, and gets the command in its
        // next pass.
        if run.saga.pending.events.is_empty() { tx_command } else { None }
    }

    /// Polls the attempts. True if there may be a result to record.
    pub(super) fn poll(
        &mut self,
        run: &Run,
        mut function: Option<&mut Function>,
        cx: &mut Context<'_>,
    ) -> bool {
        for (step, attempt) in self.running.iter_mut() {
            if let Some(handler) = &mut attempt.handler
                && let Poll::Ready(result) = attempt.span.in_scope(|| handler.as_mut().poll(cx))
            {
                attempt.handler = None;
                self.results.push_back(UnrecordedResult { step: *step, result });
            }
            if attempt.poll_views(&run.scheduler, cx).is_ready()
                && let Some(function) = &mut function
                && let Some(OpenRequest { id: request_id, .. }) = function.open.get(step)
            {
                function.driver.start_call(*request_id);
            }
        }

        // Calls run within the function, so polling the function polls them.
        if let Some(function) = &mut function
            && function.driver.poll_woken(cx).is_ready()
        {
            function.driver.poll();
            self.has_polled_function = true;
            // If the function was woken again during that poll, this task must come back to it.
            if function.driver.poll_woken(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
        self.has_polled_function || !self.results.is_empty()
    }

    /// Lets the supervisor watch each awaited attempt for a stall.
    ///
    /// If a step has its own time limit (`.within(…)`), its attempts may be long on purpose. Such an attempt counts as
    /// stalled only after `limits.attempt_timeout`, the time after which other attempts time out.
    pub(super) fn watch(&mut self, run: &Run, function: Option<&Function>, work: &Work) {
        let attempt_timeout = run.scheduler.node.limits.attempt_timeout;
        for (step, attempt) in self.running.iter_mut() {
            if function.is_some_and(|function| !function.awaits(*step)) {
                attempt.watched = None;
            } else if attempt.watched.is_none() {
                let patience = attempt.timeout.is_none().then_some(attempt_timeout);
                attempt.watched = Some(work.watch(patience));
            }
        }
    }

    /// The steps whose running attempts the saga waits for. That leaves out a step whose future the function keeps but
    /// does not poll.
    pub(super) fn awaited(&self, function: Option<&Function>) -> impl Iterator<Item = u32> {
        let steps = self.running.keys().copied();
        steps.filter(move |step| function.is_none_or(|function| function.awaits(*step)))
    }

    /// The times at which the awaited attempts time out.
    pub(super) fn timeouts(&self, function: Option<&Function>) -> impl Iterator<Item = Time> {
        self.awaited(function).filter_map(|step| self.running[&step].timeout)
    }

    /// Takes the next result. The sources are tried in this order:
    ///
    /// 1. A `saga.run` call that has ended.
    /// 2. A *deferred* step that the function now awaits. Its result was stored, since it came while the function was
    ///    not awaiting the step.
    /// 3. The queued result of a handler or a wait.
    /// 4. An attempt that has timed out.
    pub(super) fn next_ended(
        &mut self,
        run: &Run,
        mut function: Option<&mut Function>,
    ) -> Option<UnrecordedResult> {
        if let Some(function) = &mut function
            && let Some((request_id, result)) = function.driver.take_ended_call_with_fault()
        {
            let step = function.numbers[&request_id];
            return Some(UnrecordedResult { step, result: result.map_err(AttemptFailure::from) });
        }
        if let Some((step, deferred)) = run.next_deferred(function.as_deref()) {
            return Some(UnrecordedResult { step, result: run.upcast_result(step, deferred) });
        }
        if let Some(queued) = self.results.pop_front() {
            return Some(queued);
        }

        let has_timed_out =
            |step: &u32| self.running[step].timeout.is_some_and(|at| run.now.has_reached(at));
        let step = self.awaited(function.as_deref()).find(has_timed_out)?;
        let error = self.running[&step].timeout_error(&run.scheduler);
        Some(UnrecordedResult { step, result: Err(error) })
    }
}

/// False if the attempt at `step`, or at its compensation, is a command with a `Tx`, which calls no other system.
fn needs_slot(run: &Run, step: u32, function: Option<&Function>) -> bool {
    if function.is_some() {
        return run.open.external.contains(&step);
    }
    let compensation = run.step(step).plan.compensation.as_ref();
    compensation.is_some_and(|command| run.scheduler.catalog.is_plain(&command.name))
}
