//! The attempts at calls, commands and compensations.

use std::task::{Context, Poll};

use catga_core::saga::{AttemptError, StepResult};
use catga_core::{Fault, FaultCode};

use tracing::Span;

use super::attempt::{Attempt, lagging_views};
use super::injection::injected;
use super::{Machine, retry_policy, streaks};
use crate::base::error_texts::shortened;
use crate::base::supervisor::Work;
use crate::command::catalog::{AttemptResult, Handler};
use crate::command::sends::CurrentJob;
use crate::command::stored::StoredCommand;
use crate::jobs::agenda::time::Time;
use crate::jobs::saga::StepState;
use crate::jobs::saga::event::{SagaChange, StoredResult};
use crate::jobs::saga::record::Blocker;
use crate::jobs::saga::summary::fault_code;
use crate::jobs::saga::upcast::{current_result, stored_result};

impl Machine {
    /// Starts the attempts that are due. Returns the first command whose handler takes a `Tx`, for the worker.
    pub(in crate::jobs::saga) fn start_attempts(&mut self) -> Option<(u32, StoredCommand)> {
        let mut durable = None;
        if self.attempts.is_empty() {
            self.error_watch = self.agenda.commands.node.error_texts.watch();
        }
        if self.saga.history.has_remote_steps {
            self.start_calls();
        }
        for step in self.runnable().collect::<Vec<_>>() {
            if let Some(function) = &mut self.function {
                self.is_woken = true;
                if !function.probe(step) {
                    continue;
                }
            }
            if self.may_be_of_other_build() {
                self.check_fields(step);
            }
            let (agenda, command) = (&*self.agenda, self.command_of(step));
            let inject = |hook| injected((agenda, hook), (&self.saga, step), command.as_ref());
            let injected = agenda.hook.as_deref().and_then(inject);
            let journal = &*agenda.commands.node.journal;
            let mut views = None;
            let handler = match command {
                _ if injected.is_some() => injected,
                Some(command) => {
                    match agenda.catalog.get(&command.name).map(|entry| &entry.handler) {
                        Ok(Handler::Plain(run)) => Some(run(
                            command.payload,
                            self.context.clone(),
                            journal.applied().get(),
                            CurrentJob::of_handler(journal, self.saga.cause_of_step(step)),
                        )),
                        _ => {
                            durable.get_or_insert((step, command));
                            continue;
                        }
                    }
                }
                None => {
                    let function = self.function.as_mut().expect("a call has a function");
                    self.saga.pass_cause(journal, function);
                    views = lagging_views(agenda, &self.saga);
                    if views.is_none() {
                        function.driver.start_call(function.open[&step].0);
                    }
                    None
                }
            };
            let timeout = (!self.has_own_time(step))
                .then(|| self.now.after(agenda.commands.node.limits.attempt_timeout));
            let started = agenda.commands.node.tracer.as_ref().map(|tracer| tracer.host().now());
            let span = self.span(step);
            let attempt = Attempt { timeout, handler, views, span, started, watched: None };
            self.attempts.insert(step, attempt);
            self.dequeue(step);
        }

        // The new times of dequeued steps are committed first, since the command's effect may have no other event.
        durable.filter(|_| self.saga.pending.events.is_empty())
    }

    pub(in crate::jobs::saga) fn span(&self, step: u32) -> Span {
        let (history, failures) = (&self.saga.history, self.saga.failures.get(step));
        let (step, compensation) = (history.step(step).plan.label(), history.outcome.is_some());
        let attempt = failures.map_or(0, |failures| failures.attempts) + 1;
        tracing::debug_span!("saga_step", step, compensation, attempt)
    }

    /// Polls the attempts. Ready if [`advance`](Self::advance) may have a result to apply.
    pub(in crate::jobs::saga) fn poll_attempts(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for (step, attempt) in &mut self.attempts {
            if let Some(handler) = &mut attempt.handler
                && let Poll::Ready(attempted) = attempt.span.in_scope(|| handler.as_mut().poll(cx))
            {
                attempt.handler = None;
                self.results.push_back((*step, attempted));
            }
            if attempt.poll_views(&self.agenda, cx).is_ready()
                && let Some(function) = &mut self.function
                && let Some((id, _)) = function.open.get(step)
            {
                function.driver.start_call(*id);
            }
        }
        if let Some(function) = &mut self.function
            && function.driver.poll_woken(cx).is_ready()
        {
            function.driver.poll();
            self.is_woken = true;
            if function.driver.poll_woken(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
        let has_answer = !self.remote_calls.is_empty() && self.remote_calls.poll(cx).is_ready();
        if self.is_woken || has_answer || !self.results.is_empty() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Lets the supervisor watch each awaited attempt. One with a `within` stalls only when another would time out.
    pub(in crate::jobs::saga) fn watch_attempts(&mut self, work: &Work) {
        let patience = self.agenda.commands.node.limits.attempt_timeout;
        for (step, attempt) in &mut self.attempts {
            if self.function.as_ref().is_some_and(|function| !function.awaits(*step)) {
                attempt.watched = None;
            } else if attempt.watched.is_none() {
                attempt.watched = Some(work.watch(attempt.timeout.is_none().then_some(patience)));
            }
        }
    }

    /// True while an awaited attempt is running.
    pub(in crate::jobs::saga) fn is_calling(&self) -> bool {
        self.running().next().is_some() || !self.remote_calls.is_empty()
    }

    /// True if all running attempts are at other applications.
    pub(in crate::jobs::saga) fn only_calls_applications(&self) -> bool {
        self.attempts.is_empty() && !self.remote_calls.is_empty()
    }

    /// True if dropping the machine would repeat no attempt.
    pub(in crate::jobs::saga) fn is_idle(&self) -> bool {
        self.attempts.is_empty() && self.remote_calls.is_empty()
    }

    pub(super) fn attempt_timeouts(&self) -> impl Iterator<Item = Time> {
        self.running().filter_map(|step| self.attempts[&step].timeout)
    }

    pub(super) fn running(&self) -> impl Iterator<Item = u32> {
        self.awaited(self.attempts.keys())
    }

    /// Leaves out the steps that the function holds without awaiting them.
    fn awaited<'s>(&'s self, steps: impl Iterator<Item = &'s u32>) -> impl Iterator<Item = u32> {
        steps
            .copied()
            .filter(|step| self.function.as_ref().is_none_or(|function| function.awaits(*step)))
    }

    /// The next attempt that has ended or timed out.
    pub(super) fn next_attempted(&mut self) -> Option<(u32, AttemptResult)> {
        if let Some(function) = &mut self.function
            && let Some((id, attempted)) = function.driver.take_ended_call()
        {
            return Some((function.numbers[&id], attempted));
        }
        if let Some((step, result)) = self.next_deferred() {
            return Some((step, self.recorded(step, result)));
        }
        self.results.pop_front().or_else(|| {
            let is_late =
                |step: &u32| self.attempts[step].timeout.is_some_and(|at| self.now.has_reached(at));
            let step = self.running().find(is_late)?;
            let why = self.attempts[&step].why_late(&self.agenda);
            Some((step, Err(AttemptError::Transient(why))))
        })
    }

    /// The first deferred result that the function awaits.
    pub(super) fn next_deferred(&self) -> Option<(u32, &StoredResult)> {
        let step = self.awaited_in(&self.open.deferred).next()?;
        Some((step, self.saga.history.step(step).deferred.as_deref()?))
    }

    /// Records how an attempt has ended, unless the function has dropped its step.
    pub(in crate::jobs::saga) fn finish(&mut self, step: u32, attempted: AttemptResult) {
        let (texts, watch) = (&self.agenda.commands.node.error_texts, self.error_watch);
        let is_queued = retry_policy::is_queued(&attempted);
        let attempted = match attempted {
            // Other faults are recorded already, or have been cleaned.
            Ok(StepResult::Fault(fault)) if self.attempts.contains_key(&step) => {
                Ok(StepResult::Fault(texts.clean_fault(watch, fault)))
            }
            attempted => attempted.map_err(|error| texts.clean_attempt(watch, error)),
        };
        if let Some(attempt) = self.attempts.get(&step) {
            attempt.export(&self.agenda, (&self.saga, step), &attempted);
        }
        if let Some(function) = &mut self.function {
            let Some(&(id, _)) = function.open.get(&step) else { return };
            if !function.probe(step)
                && let Ok(result) = attempted
            {
                return self.defer(step, result);
            }
            function.driver.abort_call(id);
        }
        if let (Some(_), Ok(StepResult::Fault(fault))) = (self.attempts.remove(&step), &attempted) {
            streaks::note_if_timeout(self, step, fault);
        }
        if attempted.is_err() {
            self.dequeue(step);
        }
        let finished = match attempted {
            Ok(result) => {
                self.finish_command(step, result);
                Ok(())
            }
            Err(error) if !is_queued && retry_policy::record(self, step, &error) => Ok(()),
            Err(AttemptError::Transient(error)) => self.fail(step, &error),
            Err(AttemptError::Postponed { error, wait }) => {
                self.agenda.metrics.count_step("postponed");
                self.saga
                    .failures
                    .change(step, |it| it.postpone(&error, wait, &self.agenda.commands));
                streaks::note_failure(self, step, Some(wait));
                Ok(())
            }
            Err(AttemptError::Permanent(error)) => Err(self.unrecordable(step, &error)),
        };
        self.open.set_aside(step, &self.saga);
        if let Err(block) = finished {
            self.block(block);
        }
    }

    /// Records an answer. The effect of a command with a `Tx` applies even if the function has dropped the step
    /// meanwhile, for example by panicking.
    pub(in crate::jobs::saga) fn finish_command(&mut self, step: u32, answer: StepResult) {
        streaks::note_result(self, step, &answer);
        match self.change_for(step, answer) {
            Ok(change) => self.complete(step, change),
            Err(block) => self.block_at_answer(step, block),
        }
    }

    /// Blocks the saga, and counts the attempt if it was at a compensation.
    #[cold]
    fn block_at_answer(&mut self, step: u32, block: Blocker) {
        self.block(block);
        if let (Some(block), Some(_)) = (&self.saga.record.block, &self.saga.history.outcome) {
            self.saga.failures.change(step, |it| it.add(&block.reason, &self.agenda.commands));
        }
    }

    /// Withholds the result of a step that the function does not await: an unseen success must be compensated, and an
    /// event must not be consumed. Only the answer of an attempt is recorded; other results are read again later.
    fn defer(&mut self, step: u32, result: StepResult) {
        self.signals.is_unread |= self.saga.history.step(step).plan.kind().is_wait();
        let is_timeout =
            matches!(&result, StepResult::Fault(it) if it.code() == FaultCode::StepTimedOut);
        if !is_timeout && self.attempts.remove(&step).is_some() {
            let note = self.note_of(step);
            self.saga.failures.remove(step);
            match self.checked(self.saga.history.step(step).plan.command(), result) {
                Ok(result) => self.push_noted(step, SagaChange::Deferred(result), note),
                Err(why) => self.block(self.unrecordable(step, &why)),
            }
        }
    }

    /// True if `within` limits the attempts at a step, in place of the limits of the node.
    fn has_own_time(&self, step: u32) -> bool {
        self.function.is_some() && self.saga.history.step(step).plan.due.is_some()
    }

    /// The event that records `result`.
    pub(in crate::jobs::saga) fn change_for(
        &self,
        step: u32,
        result: StepResult,
    ) -> Result<SagaChange, Blocker> {
        let result = match result {
            StepResult::Fault(fault) if self.saga.history.outcome.is_some() => {
                let reason = format!("{} has failed: {fault}", self.describe(step));
                return Err(Blocker::by_step(step, &reason).with_code(Some(fault.code().as_str())));
            }
            StepResult::Fault(fault) if fault.is_permanent() => {
                StepResult::Fault(Fault::new(fault.code(), shortened(fault.message())))
            }
            result => result,
        };
        if self.saga.history.outcome.is_none() {
            let result = self.checked(self.saga.history.step(step).plan.command(), result);
            return result.map(SagaChange::Completed).map_err(|why| self.unrecordable(step, &why));
        }
        let (StepResult::Rejection(error), Some(command)) = (result, self.command_of(step)) else {
            return Ok(SagaChange::Compensated(()));
        };
        let entry = self.agenda.catalog.get(&command.name).ok();
        let text = entry.map(|entry| (entry.rejection)(&error)).unwrap_or_default();
        let reason = format!("{} was rejected: {text}", self.describe(step));
        Err(Blocker::by_step(step, &reason)
            .with_code(entry.and_then(|it| (it.rejection_code)(&error))))
    }

    /// Upcasts the deferred result of `step`.
    fn recorded(&self, step: u32, result: &StoredResult) -> AttemptResult {
        current_result(&self.agenda.catalog, &self.saga.history.step(step).plan, result)
            .map_err(AttemptError::Permanent)
    }

    /// Encodes the result of a `command` or of another step, unless it is too large.
    pub(super) fn checked(
        &self,
        command: Option<&str>,
        result: StepResult,
    ) -> Result<StoredResult, String> {
        let result = stored_result(&self.agenda.catalog, command, result);
        let (bytes, limit) = (result.payload.len(), self.agenda.commands.node.limits.answer_bytes);
        if bytes <= limit {
            return Ok(result);
        }
        Err(format!(
            "the answer has {bytes} bytes, and the limit is {limit} (`limits.answer_bytes`)"
        ))
    }

    fn complete(&mut self, step: u32, change: SagaChange) {
        let note = self.note_of(step);
        let outcome = match &change {
            SagaChange::Completed(result) => {
                // Except for a timeout, the result of a child is its answer.
                if self.saga.history.children.contains(&step) && !result.is_timeout() {
                    self.push(step, SagaChange::ChildEnded(result.is_success()));
                }
                self.release(step);
                StepState::of(result).as_str()
            }
            _ => {
                self.saga.failures.remove(step);
                self.repeat_compensation_later(step);
                "compensated"
            }
        };
        self.agenda.metrics.count_step(outcome);
        tracing::debug!(saga = %self.saga.id, step = self.saga.history.step(step).plan.label(), outcome, "step ended");
        self.push_noted(step, change, note);
        if let Some(function) = &mut self.function {
            function.queue_result(step, &self.saga.history);
        }
    }

    pub(super) fn fail(&mut self, step: u32, error: &str) -> Result<(), Blocker> {
        self.agenda.metrics.count_step("failed");
        let what = self.describe(step);
        let (is_retried, attempts) = self
            .saga
            .failures
            .change(step, |it| (it.add(error, &self.agenda.commands), it.attempts));
        streaks::note_failure(self, step, None);
        if !is_retried && !self.has_own_time(step) {
            let reason = format!("{what} has failed {attempts} times: {error}");
            return Err(Blocker::by_step(step, &reason).with_code(fault_code(error)));
        }
        tracing::warn!(saga = %self.saga.id, what, attempts, error, "a step of a saga failed; trying again");
        Ok(())
    }

    fn unrecordable(&self, step: u32, why: &str) -> Blocker {
        Blocker {
            step: Some(step),
            ..Blocker::by_code(format!("cannot record {}: {why}", self.describe(step)))
        }
    }

    fn describe(&self, step: u32) -> String {
        let plan = &self.saga.history.step(step).plan;
        match plan.compensation.as_ref().filter(|_| self.saga.history.outcome.is_some()) {
            Some(command) => {
                format!("the compensation `{}` of step `{}`", command.name, plan.label())
            }
            None => format!("step `{}`", plan.label()),
        }
    }
}
