//! Decides what a saga records and runs next. A step begins only after the worker has committed its plan.
//!
//! The [`Machine`] owns the function, and moves results between three owners: the [`Run`] has what is recorded,
//! [`Attempts`] what runs on this node, and [`RemoteCalls`] what other applications answer. Results, signals and time
//! go in; pending writes and attempts come out.

mod attempt;
mod attempts;
mod before_start;
mod ending;
mod event_wait;
mod finishing;
mod injection;
mod open_steps;
mod planning;
mod postponed;
mod remote_calls;
mod result_index;
mod results;
mod retry_policy;
pub(crate) mod rounds;
mod run;
mod signals;
mod streaks;

use std::sync::Arc;
use std::task::{Context, Poll};

use catga_core::saga::StepResult;
use catga_core::{Fault, StreamName};

use self::attempts::Attempts;
use self::open_steps::{OpenSteps, awaited_in};
use self::remote_calls::RemoteCalls;
use self::run::Run;
use self::signals::Signals;
use super::records::event::SagaChange;
use super::records::instance::Instance;
use super::records::record::Blocker;
use super::replay::function::Function;
use super::waits::dropped_children::answer_holds_event;
use super::{EventWaits, SagaRuntime};
use crate::base::error_texts::ErrorWatch;
use crate::base::stored_texts::cancel_reason::BY_DEADLINE;
use crate::base::stored_texts::{QUOTE, split_quote};
use crate::base::supervisor::{Interrupted, Work};
use crate::command::catalog::AttemptResult;
use crate::command::commit::changed_meanwhile;
use crate::command::stored::StoredCommand;
use crate::scheduler::time::{Clock, Time};

/// The size of pending events above which an effect is committed before the saga continues.
const BATCH_BYTES: usize = 1 << 20;

pub(crate) struct Machine {
    pub(super) run: Run,
    /// None before the function starts and after it ends. Boxed, since it is moved for each result.
    pub(super) function: Option<Box<Function>>,
    attempts: Attempts,
    remote_calls: RemoteCalls,
    /// The key of the cancel request, cached at the first read.
    cancel_key: Option<StreamName>,
    /// True if the function of a cancelled saga has failed, so that the saga ends without it.
    has_lost_function: bool,
    /// Began before all running attempts.
    error_watch: ErrorWatch,
}

impl Machine {
    /// Boxed, since it passes between a caller and workers.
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
                cancel: None,
                has_more: false,
                now,
            },
            function: None,
            cancel_key: None,
            attempts: Attempts::default(),
            remote_calls: RemoteCalls::default(),
            has_lost_function: false,
        })
    }

    /// Prepares for a worker, which may have missed wake-ups.
    pub(super) fn take_over(&mut self) {
        self.error_watch = self.run.scheduler.node.error_texts.watch();
        self.run.signals.expect(&self.run.saga);
    }

    /// Takes the due pointers, and reads the cancel request. A pointer is removed only after its signal has been read.
    pub(super) async fn wake(&mut self, pointers: &[StreamName]) -> Result<(), Fault> {
        let journal = &self.run.scheduler.node.journal;
        let saga = &mut self.run.saga;
        for pointer in pointers {
            if journal.record(pointer).await?.is_some() {
                saga.pointers.push(pointer.clone());
            }
        }
        // An operator may have settled a step, which must not be sent again.
        if !(pointers.is_empty()
            || self.remote_calls.is_empty()
            || Box::pin(saga.is_current(&**journal)).await?)
        {
            return Err(changed_meanwhile());
        }
        let cancel_key = &*self.cancel_key.get_or_insert_with(|| saga.id.cancel_key());
        if let Some(request) = journal.record(cancel_key).await? {
            self.run.cancel = Some(String::from_utf8_lossy(&request.value).into_owned());
            if saga.has_ended() {
                saga.pending.delete(cancel_key.clone());
            }
        }
        if !saga.pointers.is_empty() && !pointers.is_empty() {
            self.run.signals.expect(saga);
        }
        Ok(())
    }

    /// Reads the events and the children that the saga waits for.
    pub(super) async fn read_signals(&mut self, watcher: &EventWaits) -> Result<(), Fault> {
        while let Some(step) = self.run.signals.doubted_children.pop() {
            let scheduler = &*self.run.scheduler;
            let history = &self.run.saga.history;
            if Box::pin(answer_holds_event(scheduler, &history.step(step).plan.target)).await?
                && let Some(function) = &mut self.function
            {
                function.report_dropped(&scheduler.node, history, step);
            }
        }
        let saga = &mut self.run.saga;
        let function = self.function.as_deref_mut();
        let results = self.run.signals.read(&self.run.sagas, watcher, saga, function).await?;
        self.attempts.results.extend(results);
        Ok(())
    }

    fn check_signals(&mut self) {
        if let Some(function) = self.function.as_deref().filter(|_| self.run.signals.has_waits()) {
            let timers =
                self.run.timers(Some(function)).map(|(_, due)| due).chain(self.run.deadline());
            let needs_read = self.run.signals.needs_read(function, self.run.now, timers);
            self.run.signals.is_unread |= needs_read;
        }
    }

    /// Applies new results, and runs the function as far as possible without an effect.
    pub(super) fn advance(&mut self) {
        (self.run.now, self.run.has_more, self.attempts.is_woken) =
            (self.run.scheduler.now(), false, false);
        self.run.open.resume_retries(self.run.now.journal_ms, &self.run.saga.history);
        loop {
            match self.advance_once() {
                Ok(true) => {}
                Ok(false) => break,
                Err(block) => self.block(block),
            }
        }
        if !self.remote_calls.is_empty() {
            self.remote_calls.drop_stale(&self.run);
        }
        self.set_alarms();
    }

    /// Returns false if there is nothing to do.
    fn advance_once(&mut self) -> Result<bool, Blocker> {
        let has_outcome = self.run.saga.history.outcome.is_some();
        self.check_signals();
        if self.run.cancel.is_none()
            && self.attempts.results.is_empty()
            && self.run.deadline().is_some_and(|due| self.run.has_fired(due))
        {
            self.run.cancel = Some(BY_DEADLINE.to_owned());
        }
        if self.run.cancel.is_some() && !has_outcome {
            self.has_lost_function |= self.run.saga.record.block.take().is_some();
        }
        if self.run.saga.has_ended() || self.run.saga.record.block.is_some() || self.run.has_more {
            return Ok(false);
        }
        let has_advanced = match &self.run.cancel {
            _ if has_outcome => self.run.end_if_compensated()?,
            Some(_) if self.has_lost_function => self.cancel_if_idle(),
            // The function gets the results of running steps, since `keep` or its answer may follow them.
            Some(_) => self.run_function()? || self.cancel_if_idle(),
            None => self.run_function()?,
        };
        if has_advanced {
            return Ok(true);
        }
        self.check_signals();
        self.run.has_more = self.run.saga.pending_bytes > BATCH_BYTES;
        if !self.run.has_more
            && let Some((step, (purpose, attempted))) = self.remote_calls.next_ended()
        {
            self.finish_call(step, purpose, attempted)?;
            return Ok(true);
        }
        let next = if self.run.has_more { None } else { self.next_result() };
        let Some((step, attempted)) = next else { return Ok(false) };
        self.finish(step, attempted);
        Ok(true)
    }

    /// Replays the function and plans what it asks for. Returns true if it has ended.
    fn run_function(&mut self) -> Result<bool, Blocker> {
        let has_run = self.function.is_some();
        let mut function = match self.function.take() {
            Some(function) => function,
            None => {
                let catalog = &self.run.scheduler.catalog;
                let node = &self.run.scheduler.node;
                if self.run.may_be_of_other_build() {
                    catalog.check_fields(node, &self.run.saga.history.began.input);
                }
                Box::new(Function::start(catalog, &self.run.saga, node.host.build_id())?)
            }
        };
        let replayed = function.replay(&self.run.saga.history);
        // Plan nothing if the function failed amid recorded steps: its release can be rolled back, a `keep` cannot.
        let is_mismatch = replayed.as_ref().is_err_and(|block| block.step.is_some());
        let fits_history =
            has_run && !is_mismatch || replayed.is_ok() || function.has_claimed_all();
        let planned = replayed.and_then(|answer| {
            Ok((answer, self.run.plan_requests(&mut function, &mut self.attempts)?))
        });
        if planned.is_err() && fits_history {
            self.run.plan_before_pause(&mut function);
        }
        let (answer, next_run) = planned?;
        if (answer.is_some() || next_run.is_some()) && !function.has_claimed_all() {
            function.report_repeated(&self.run.scheduler.node, &self.run.saga.history);
        }
        self.function = Some(function);
        match (answer, next_run) {
            (Some(answer), _) => self.close(self.run.answered(answer, self.error_watch)?),
            (None, Some(input)) => self.close(SagaChange::Continued(input)),
            (None, None) => return Ok(false),
        }
        Ok(true)
    }

    /// Answers a cancelled saga once its running attempts have ended, and the function has the results that it awaits.
    fn cancel_if_idle(&mut self) -> bool {
        let run = &self.run;
        let function = self.function.as_deref();
        if self.attempts.awaited(function).next().is_some()
            || run.next_deferred(function).is_some()
            || awaited_in(&run.saga.history.unsettled, function)
                .any(|it| run.is_withdrawn_first(it))
        {
            return false;
        }
        let answer =
            run.cancelled(function.map_or(self.has_lost_function, |it| run.is_failing(it)));
        self.close(answer);
        true
    }

    fn close(&mut self, outcome: SagaChange) {
        self.function = None;
        self.run.close(outcome, &mut self.attempts);
    }

    /// Pauses a saga whose worker has panicked or has ended the process.
    pub(super) fn block_after(&mut self, why: &Interrupted) {
        if self.run.saga.has_ended() {
            return;
        }
        self.run.open.resume_retries(u64::MAX, &self.run.saga.history);
        let history = &self.run.saga.history;
        let is_by_crash = matches!(why, Interrupted::Crashed(_));
        let steps = self.run.open.commands.iter().chain(&self.run.open.external).copied();
        let steps: Vec<_> = steps.filter(|step| history.step(*step).is_open()).take(2).collect();
        // Of several open steps, it is not known which one an operator should skip.
        let step = match history.outcome {
            Some(_) => history.next_compensation().map(|(step, _)| step),
            None => steps.first().copied().filter(|_| steps.len() == 1),
        };
        // A new owner retries what another release may run, but it must not crash again.
        let is_by_code = !is_by_crash;
        self.block(Blocker { step, is_by_code, is_by_crash, ..Blocker::by_code(why.to_string()) });
    }

    fn block(&mut self, mut block: Blocker) {
        if let Some((explanation, quote)) = split_quote(&block.reason) {
            let quote = self.run.scheduler.node.error_texts.clean(self.error_watch, quote);
            block.reason = format!("{explanation}{QUOTE}{quote}");
        }
        block.origin.get_or_insert_default().at_ms = match self.run.saga.record.retried_block_ms {
            0 => self.run.now.wall.as_millis(),
            former_ms => former_ms,
        };
        (self.function, self.run.saga.record.block) = (None, Some(block));
        self.attempts.clear();
        self.remote_calls = RemoteCalls::default();
        self.run.signals.stream_ends.clear();
    }

    /// The next result to record. Timers come last, unless they were due before the next event or end of a stream.
    fn next_result(&mut self) -> Option<(u32, AttemptResult)> {
        let run = &self.run;
        let function = self.function.as_deref();
        let earlier = match self.attempts.results.front() {
            Some((_, Ok(StepResult::Event(event)))) => {
                run.next_timer(Some(event.meta.at), function)
            }
            Some((step, _)) => {
                run.signals.stream_ends.get(step).and_then(|at| run.next_timer(Some(*at), function))
            }
            None => None,
        };
        earlier
            .or_else(|| self.attempts.next_ended(run, self.function.as_deref_mut()))
            .or_else(|| run.next_timer(None, self.function.as_deref()))
    }

    /// Starts the attempts that are due. Returns the first command whose handler takes a `Tx`, for the worker.
    pub(super) fn start_attempts(&mut self) -> Option<(u32, StoredCommand)> {
        let Self { run, function, attempts, remote_calls, error_watch, .. } = self;
        if attempts.is_empty() {
            *error_watch = run.scheduler.node.error_texts.watch();
        }
        if run.saga.history.has_remote_steps {
            attempts.is_woken |= remote_calls.start(run, function.as_deref_mut());
        }
        attempts.start(run, function.as_deref_mut())
    }

    /// Polls the attempts. Ready if [`advance`](Self::advance) may have a result to apply.
    pub(super) fn poll_attempts(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let has_result = self.attempts.poll(&self.run, self.function.as_deref_mut(), cx);
        let has_answer = !self.remote_calls.is_empty() && self.remote_calls.poll(cx).is_ready();
        if has_result || has_answer { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(super) fn watch_attempts(&mut self, work: &Work) {
        self.attempts.watch(&self.run, self.function.as_deref(), work);
    }

    /// True while an awaited attempt is running.
    pub(super) fn is_calling(&self) -> bool {
        self.attempts.awaited(self.function.as_deref()).next().is_some()
            || !self.remote_calls.is_empty()
    }

    /// True if all running attempts are at other applications.
    pub(super) fn only_calls_applications(&self) -> bool {
        self.attempts.is_empty() && !self.remote_calls.is_empty()
    }

    /// True if dropping the machine would repeat no attempt.
    pub(super) fn is_idle(&self) -> bool {
        self.attempts.is_empty() && self.remote_calls.is_empty()
    }

    /// True if all is recorded, and only a wake-up, a time or an operator lets the saga continue.
    pub(super) fn is_waiting(&self) -> bool {
        !self.run.saga.has_ended()
            && !self.run.saga.record.is_running()
            && self.is_idle()
            && !self.run.saga.has_changes()
    }

    /// The next time on each clock at which there is something to do.
    pub(super) fn next_times(&self) -> Vec<Time> {
        let run = &self.run;
        let function = self.function.as_deref();
        let retry =
            run.saga.failures.next_retry(run.now).filter(|_| run.saga.record.block.is_none());
        let times = run.timers(function).map(|(_, due)| due).chain(run.deadline());
        let times = times.chain(retry).chain(self.attempts.timeouts(function));
        let times: Vec<_> = times.filter(|time| !run.now.has_reached(*time)).collect();
        let first = |clock| {
            times.iter().copied().filter(|time| time.clock() == clock).min_by_key(|time| time.ms)
        };
        [Clock::Journal, Clock::Wall].into_iter().filter_map(first).collect()
    }

    fn set_alarms(&mut self) {
        if self.run.saga.has_ended() {
            return self.run.saga.record.alarms.clear();
        }
        let run = &self.run;
        let function = self.function.as_deref();
        let has_work = run.has_more
            || run.signals.is_unread
            || self.is_calling()
            || self.attempts.runnable(run, function).next().is_some()
            || (run.saga.history.has_remote_steps
                && self.remote_calls.due(run, function).next().is_some());
        if !has_work {
            self.run.saga.record.retried_block_ms = 0;
        }
        self.run.saga.record.alarms = match has_work {
            true if self.run.saga.record.is_running() => return,
            true => vec![self.run.now.ready()],
            false => self.next_times(),
        };
    }
}
