//! The attempts at calls, commands and compensations that run on this node.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use catga_core::sorted::VecMap;

use super::attempt::{Attempt, lagging_views};
use super::injection::injected;
use super::open_steps::awaited_in;
use super::run::Run;
use crate::base::job_error::JobError;
use crate::base::supervisor::Work;
use crate::command::catalog::{AttemptResult, Handler};
use crate::command::sends::CurrentJob;
use crate::command::stored::StoredCommand;
use crate::sagas::replay::function::Function;
use crate::scheduler::time::Time;

/// The maximum number of a saga's steps that run at once. A step that waits for its retry does not count.
pub(super) const PARALLEL_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Attempts {
    /// The attempts at calls and at commands without a `Tx`, by step.
    running: VecMap<u32, Attempt>,
    /// The results that are not recorded yet.
    pub(super) results: VecDeque<(u32, AttemptResult)>,
    /// True if a call was polled since the machine has last advanced.
    pub(super) is_woken: bool,
}

impl Attempts {
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    pub(super) fn get(&self, step: u32) -> Option<&Attempt> {
        self.running.get(&step)
    }

    pub(super) fn remove(&mut self, step: u32) -> Option<Attempt> {
        self.running.remove(&step)
    }

    pub(super) fn clear(&mut self) {
        self.running.clear();
        self.results.clear();
    }

    /// The steps or the compensation for which an attempt is due. Commands with a `Tx` run one by one.
    pub(super) fn runnable(
        &self,
        run: &Run,
        function: Option<&Function>,
    ) -> impl Iterator<Item = u32> {
        let history = &run.saga.history;
        let record = &run.saga.record;
        let is_due = move |step: &u32| {
            !self.running.contains_key(step) && run.saga.failures.is_due(*step, run.now)
        };
        let (first, free) = if function.is_some() && run.cancel.is_none() {
            let command = awaited_in(&run.open.commands, function).find(is_due);
            let taken = self.awaited(function).count() + usize::from(command.is_some());
            (command, PARALLEL_MAX.saturating_sub(taken))
        } else {
            let compensation = history.next_compensation().filter(|_| record.block.is_none());
            let is_local = |step: &u32| !history.step(*step).has_remote_compensation();
            (compensation.map(|(step, _)| step).filter(is_local).filter(is_due), 0)
        };
        first.into_iter().chain(awaited_in(&run.open.external, function).filter(is_due).take(free))
    }

    /// Starts the attempts that are due. Returns the first command whose handler takes a `Tx`, for the worker.
    pub(super) fn start(
        &mut self,
        run: &mut Run,
        mut function: Option<&mut Function>,
    ) -> Option<(u32, StoredCommand)> {
        let mut durable = None;
        for step in self.runnable(run, function.as_deref()).collect::<Vec<_>>() {
            if let Some(function) = &mut function {
                self.is_woken = true;
                if !function.probe(step) {
                    continue;
                }
            }
            if run.may_be_of_other_build() {
                run.check_fields(step, function.as_deref());
            }
            let scheduler = &*run.scheduler;
            let command = run.command_of(step, function.as_deref());
            let inject = |hook| injected((scheduler, hook), (&run.saga, step), command.as_ref());
            let injected = run.sagas.hook.as_deref().and_then(inject);
            let journal = scheduler.journal();
            let mut views = None;
            let handler = match command {
                _ if injected.is_some() => injected,
                Some(command) => match scheduler.catalog.handler(&command.name) {
                    Some(Handler::Plain(handle)) => Some(handle(
                        command.payload,
                        run.context.clone(),
                        journal.applied().get(),
                        CurrentJob::of_handler(journal, run.saga.cause_of_step(step)),
                    )),
                    _ => {
                        durable.get_or_insert((step, command));
                        continue;
                    }
                },
                None => {
                    let function = function.as_deref_mut().expect("a call has a function");
                    run.saga.pass_cause(journal, function);
                    views = lagging_views(scheduler, &run.saga);
                    if views.is_none() {
                        function.driver.start_call(function.open[&step].0);
                    }
                    None
                }
            };
            let timeout = (!run.has_own_time(step, function.as_deref()))
                .then(|| run.now.after(scheduler.node.limits.attempt_timeout));
            let started = scheduler.node.tracer.as_ref().map(|tracer| tracer.host().now());
            let span = run.span(step);
            let attempt = Attempt { timeout, handler, views, span, started, watched: None };
            self.running.insert(step, attempt);
            run.dequeue(step, function.as_deref());
        }

        // The new times of dequeued steps are committed first, since the command's effect may have no other event.
        durable.filter(|_| run.saga.pending.events.is_empty())
    }

    /// Polls the attempts. True if there may be a result to apply.
    pub(super) fn poll(
        &mut self,
        run: &Run,
        mut function: Option<&mut Function>,
        cx: &mut Context<'_>,
    ) -> bool {
        for (step, attempt) in self.running.iter_mut() {
            if let Some(handler) = &mut attempt.handler
                && let Poll::Ready(attempted) = attempt.span.in_scope(|| handler.as_mut().poll(cx))
            {
                attempt.handler = None;
                self.results.push_back((*step, attempted));
            }
            if attempt.poll_views(&run.scheduler, cx).is_ready()
                && let Some(function) = &mut function
                && let Some((id, _)) = function.open.get(step)
            {
                function.driver.start_call(*id);
            }
        }
        if let Some(function) = &mut function
            && function.driver.poll_woken(cx).is_ready()
        {
            function.driver.poll();
            self.is_woken = true;
            if function.driver.poll_woken(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
        self.is_woken || !self.results.is_empty()
    }

    /// Lets the supervisor watch each awaited attempt. One with a `within` stalls only when another would time out.
    pub(super) fn watch(&mut self, run: &Run, function: Option<&Function>, work: &Work) {
        let patience = run.scheduler.node.limits.attempt_timeout;
        for (step, attempt) in self.running.iter_mut() {
            if function.is_some_and(|function| !function.awaits(*step)) {
                attempt.watched = None;
            } else if attempt.watched.is_none() {
                attempt.watched = Some(work.watch(attempt.timeout.is_none().then_some(patience)));
            }
        }
    }

    /// The steps of the attempts, without those that the function holds and does not await.
    pub(super) fn awaited(&self, function: Option<&Function>) -> impl Iterator<Item = u32> {
        self.running.keys().copied().filter(move |step| function.is_none_or(|it| it.awaits(*step)))
    }

    pub(super) fn timeouts(&self, function: Option<&Function>) -> impl Iterator<Item = Time> {
        self.awaited(function).filter_map(|step| self.running[&step].timeout)
    }

    /// The next attempt that has ended or timed out.
    pub(super) fn next_ended(
        &mut self,
        run: &Run,
        mut function: Option<&mut Function>,
    ) -> Option<(u32, AttemptResult)> {
        if let Some(function) = &mut function
            && let Some((id, attempted)) = function.driver.take_ended_call_with_fault()
        {
            return Some((function.numbers[&id], attempted.map_err(JobError::from)));
        }
        if let Some((step, result)) = run.next_deferred(function.as_deref()) {
            return Some((step, run.recorded(step, result)));
        }
        self.results.pop_front().or_else(|| {
            let is_late =
                |step: &u32| self.running[step].timeout.is_some_and(|at| run.now.has_reached(at));
            let step = self.awaited(function.as_deref()).find(is_late)?;
            let why = self.running[&step].why_late(&run.scheduler);
            Some((step, Err(why)))
        })
    }
}
