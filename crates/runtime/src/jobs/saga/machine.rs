//! Decides what a saga records and runs next. A step begins only after the worker has committed its plan.
//!
//! The [`Machine`] owns the saga and its function. [`open_steps`] indexes what the steps wait for, and [`signals`]
//! reads the events and children among that. Results, signals and time go in; pending writes and attempts come out.

mod attempt;
mod attempts;
mod before_start;
mod ending;
mod event_wait;
mod injection;
mod open_steps;
mod planning;
mod postponed;
mod remote_calls;
mod result_index;
mod retry_policy;
pub(super) mod rounds;
mod runnable;
mod signals;
mod step_commands;
mod streaks;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use catga_core::saga::StepResult;
use catga_core::{Context, Fault, FaultCode, StreamName, Timestamp};

use self::attempt::Attempt;
use self::open_steps::OpenSteps;
use self::remote_calls::RemoteCalls;
use self::signals::Signals;
use super::EventWaits;
use super::cancel_reason::BY_DEADLINE;
use super::dropped_children::answer_holds_event;
use super::event::{SagaChange, StepKind};
use super::function::Function;
use super::instance::Instance;
use super::note::Note;
use super::record::Blocker;
use crate::base::error_texts::ErrorWatch;
use crate::base::supervisor::Interrupted;
use crate::command::catalog::AttemptResult;
use crate::command::commit::changed_meanwhile;
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::downtime::record_clocks;
use crate::jobs::agenda::time::{Clock, Now, Time};

/// The size of pending events above which an effect is committed before the saga continues.
const BATCH_BYTES: usize = 1 << 20;

pub(super) struct Machine {
    agenda: Arc<Agenda>,
    pub(super) saga: Instance,
    pub(super) context: Context,
    /// None before the function starts and after it ends. Boxed, since it is moved for each result.
    pub(super) function: Option<Box<Function>>,
    open: OpenSteps,
    /// Why the saga is cancelled.
    cancel: Option<String>,
    /// The key of the cancel request, cached at the first read.
    cancel_key: Option<StreamName>,
    /// The running attempts at calls and at commands without a `Tx`, by step.
    attempts: BTreeMap<u32, Attempt>,
    remote_calls: RemoteCalls,
    /// The results that are not recorded yet.
    results: VecDeque<(u32, AttemptResult)>,
    pub(super) signals: Signals,
    /// True if the function of a cancelled saga has failed, so that the saga ends without it.
    has_lost_function: bool,
    /// True if a call was polled since the last [`advance`](Self::advance).
    is_woken: bool,
    /// True if [`advance`](Self::advance) must continue after the next effect.
    pub(super) has_more: bool,
    /// The time for all decisions of one call of `advance`.
    pub(super) now: Now,
    /// Began before all running attempts.
    error_watch: ErrorWatch,
}

impl Machine {
    /// Boxed, since it passes between a caller and workers.
    pub(super) fn new(agenda: &Arc<Agenda>, saga: Instance) -> Box<Self> {
        let now = Now::of(&agenda.commands);
        Box::new(Self {
            error_watch: agenda.commands.node.error_texts.watch(),
            agenda: Arc::clone(agenda),
            context: saga.history.began.context.to_context(),
            open: OpenSteps::of(&saga),
            signals: Signals::of(&saga.history, now),
            saga,
            function: None,
            cancel: None,
            cancel_key: None,
            attempts: BTreeMap::new(),
            remote_calls: RemoteCalls::default(),
            results: VecDeque::new(),
            is_woken: false,
            has_more: false,
            has_lost_function: false,
            now,
        })
    }

    /// Prepares for a worker, which may have missed wake-ups.
    pub(super) fn take_over(&mut self) {
        self.error_watch = self.agenda.commands.node.error_texts.watch();
        self.signals.expect(&self.saga);
    }

    /// Takes the due pointers, and reads the cancel request. A pointer is removed only after its signal has been read.
    pub(super) async fn wake(&mut self, pointers: &[StreamName]) -> Result<(), Fault> {
        let (journal, saga) = (&self.agenda.commands.node.journal, &mut self.saga);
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
            self.cancel = Some(String::from_utf8_lossy(&request.value).into_owned());
            if saga.has_ended() {
                saga.pending.delete(cancel_key.clone());
            }
        }
        if !saga.pointers.is_empty() && !pointers.is_empty() {
            self.signals.expect(saga);
        }
        Ok(())
    }

    /// Reads the events and the children that the saga waits for.
    pub(super) async fn read_signals(&mut self, watcher: &EventWaits) -> Result<(), Fault> {
        while let Some(step) = self.signals.doubted_children.pop() {
            let (agenda, history) = (&*self.agenda, &self.saga.history);
            if Box::pin(answer_holds_event(agenda, &history.step(step).plan.target)).await?
                && let Some(function) = &mut self.function
            {
                function.report_dropped((&agenda.commands.node, &agenda.catalog), history, step);
            }
        }
        let (saga, function) = (&mut self.saga, self.function.as_deref_mut());
        let results = self.signals.read((&self.agenda, watcher), saga, function).await?;
        self.results.extend(results);
        Ok(())
    }

    fn check_signals(&mut self) {
        if let Some(function) = self.function.as_deref().filter(|_| self.signals.has_waits()) {
            let timers = self.timers().map(|(_, due)| due).chain(self.deadline());
            let needs_read = self.signals.needs_read(function, self.now, timers);
            self.signals.is_unread |= needs_read;
        }
    }

    /// Applies new results, and runs the function as far as possible without an effect.
    pub(super) fn advance(&mut self) {
        (self.now, self.has_more, self.is_woken) = (Now::of(&self.agenda.commands), false, false);
        self.open.resume_retries(self.now.journal_ms, &self.saga.history);
        loop {
            match self.advance_once() {
                Ok(true) => {}
                Ok(false) => break,
                Err(block) => self.block(block),
            }
        }
        if !self.remote_calls.is_empty() {
            self.drop_stale_calls();
        }
        self.set_alarms();
    }

    /// Returns false if there is nothing to do.
    fn advance_once(&mut self) -> Result<bool, Blocker> {
        let has_outcome = self.saga.history.outcome.is_some();
        self.check_signals();
        if self.cancel.is_none()
            && self.results.is_empty()
            && self.deadline().is_some_and(|due| self.has_fired(due))
        {
            self.cancel = Some(BY_DEADLINE.to_owned());
        }
        if self.cancel.is_some() && !has_outcome {
            self.has_lost_function |= self.saga.record.block.take().is_some();
        }
        if self.saga.has_ended() || self.saga.record.block.is_some() || self.has_more {
            return Ok(false);
        }
        let has_advanced = match &self.cancel {
            _ if has_outcome => self.end_if_compensated()?,
            Some(_) if self.has_lost_function => self.cancel_if_idle(),
            // The function gets the results of running steps, since `keep` or its answer may follow them.
            Some(_) => self.run_function()? || self.cancel_if_idle(),
            None => self.run_function()?,
        };
        if has_advanced {
            return Ok(true);
        }
        self.check_signals();
        self.has_more = self.saga.pending_bytes > BATCH_BYTES;
        if !self.has_more && self.finish_call()? {
            return Ok(true);
        }
        let next = if self.has_more { None } else { self.next_result() };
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
                let (catalog, node) = (&self.agenda.catalog, &self.agenda.commands.node);
                if self.may_be_of_other_build() {
                    catalog.check_fields(node, &self.saga.history.began.input);
                }
                Box::new(Function::start(catalog, &self.saga, node.host.build_id())?)
            }
        };
        let replayed = function.replay(&self.agenda.catalog, &self.saga.history);
        // Plan nothing if the function failed amid recorded steps: its release can be rolled back, a `keep` cannot.
        let is_mismatch = replayed.as_ref().is_err_and(|block| block.step.is_some());
        let fits_history =
            has_run && !is_mismatch || replayed.is_ok() || function.has_claimed_all();
        let planned = replayed.and_then(|answer| Ok((answer, self.plan_requests(&mut function)?)));
        if planned.is_err() && fits_history {
            self.plan_before_pause(&mut function);
        }
        let (answer, next_run) = planned?;
        if (answer.is_some() || next_run.is_some()) && !function.has_claimed_all() {
            function.report_repeated(&self.agenda.commands.node, &self.saga.history);
        }
        self.function = Some(function);
        match (answer, next_run) {
            (Some(answer), _) => self.answer(answer)?,
            (None, Some(input)) => self.close(SagaChange::Continued(input)),
            (None, None) => return Ok(false),
        }
        Ok(true)
    }

    /// False if this process has begun the saga, or this build has planned all steps of the run.
    fn may_be_of_other_build(&self) -> bool {
        self.saga.loaded_upto.0 > 0 && !self.is_same_build()
    }

    fn is_same_build(&self) -> bool {
        self.saga.record.build.is_some()
            && self.saga.record.build == self.agenda.commands.node.host.build_id()
    }

    /// The failures of `step`, for the event that ends them.
    #[inline]
    pub(super) fn note_of(&self, step: u32) -> Option<Box<Note>> {
        Note::of_step(&self.saga, step, &self.agenda.commands.node.error_texts, self.now)
    }

    #[inline]
    fn push(&mut self, step: u32, change: SagaChange) {
        self.push_noted(step, change, None);
    }

    fn push_noted(&mut self, step: u32, change: SagaChange, note: Option<Box<Note>>) {
        use SagaChange::{Abandoned, Called, ChildEnded, Completed, Deferred, Planned};
        if matches!(&change, Planned(plan) if plan.due.is_some()) {
            record_clocks(self.now, &mut self.saga.pending);
        }
        let moves_step = matches!(
            change,
            Planned(_) | Completed(_) | Deferred(_) | Abandoned(()) | ChildEnded(_) | Called(_)
        );
        if moves_step && let Some(former) = self.saga.history.steps.get(step as usize) {
            self.open.remove(step, former);
        }
        self.saga.push_noted(self.now.wall, step, change, note);
        if moves_step && self.saga.history.step(step).is_open() {
            self.open.insert(step, self.saga.history.step(step));
        }
        if moves_step {
            self.signals.update(step, &self.saga.history);
        }
    }

    /// Pauses a saga whose worker has panicked or has ended the process.
    pub(super) fn block_after(&mut self, why: &Interrupted) {
        if self.saga.has_ended() {
            return;
        }
        self.open.resume_retries(u64::MAX, &self.saga.history);
        let (history, is_by_crash) = (&self.saga.history, matches!(why, Interrupted::Crashed(_)));
        let steps = self.open.commands.iter().chain(&self.open.external).copied();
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
        if let Some((explanation, quote)) = block.reason.split_once(": ") {
            let quote = self.agenda.commands.node.error_texts.clean(self.error_watch, quote);
            block.reason = format!("{explanation}: {quote}");
        }
        block.origin.get_or_insert_default().at_ms = self.now.wall.as_millis();
        (self.function, self.saga.record.block) = (None, Some(block));
        self.attempts.clear();
        self.remote_calls = RemoteCalls::default();
        self.results.clear();
        self.signals.stream_ends.clear();
    }

    /// The next result to record. Timers come last, unless they were due before the next event or end of a stream.
    fn next_result(&mut self) -> Option<(u32, AttemptResult)> {
        let earlier = match self.results.front() {
            Some((_, Ok(StepResult::Event(event)))) => self.next_timer(Some(event.meta.at)),
            Some((step, _)) => {
                self.signals.stream_ends.get(step).and_then(|at| self.next_timer(Some(*at)))
            }
            None => None,
        };
        earlier.or_else(|| self.next_attempted()).or_else(|| self.next_timer(None))
    }

    /// The result of the earliest expired timer or timeout. With `before`, it must be due before that wall time.
    fn next_timer(&self, before: Option<Timestamp>) -> Option<(u32, AttemptResult)> {
        let fired = self.timers().filter(|(_, due)| match before {
            Some(before) => {
                self.signals.read_at.has_reached(*due) && self.now.wall_at(*due) < before
            }
            None => self.has_fired(*due),
        });
        let (step, _) = fired.min_by_key(|(step, due)| (self.now.wall_at(*due), *step))?;
        let plan = &self.saga.history.step(step).plan;
        if plan.kind() == StepKind::Timer {
            return Some((step, Ok(StepResult::Reply(Default::default()))));
        }
        let mut message =
            format!("step `{}` {}", plan.label(), retry_policy::why_given_up(self, step));
        if let Some(failures) = self.saga.failures.get(step) {
            message = format!("{message}; the last error was: {}", failures.last_error);
        }
        Some((step, Ok(StepResult::Fault(Fault::new(FaultCode::StepTimedOut, message)))))
    }

    /// On each clock, the awaited step that is due first.
    fn timers(&self) -> impl Iterator<Item = (u32, Time)> {
        self.open.timers.iter().filter(|timers| !timers.is_empty()).filter_map(|timers| {
            let function = self.function.as_ref()?;
            let awaited = timers.iter().filter(|(_, step)| function.awaits(*step));
            let mut awaited = awaited
                .filter_map(|(_, step)| Some((*step, self.saga.history.step(*step).plan.due?)));
            awaited
                .find(|(step, due)| !(self.is_withdrawn_first(*step) && self.now.has_reached(*due)))
        })
    }

    /// True if all is recorded, and only a wake-up, a time or an operator lets the saga continue.
    pub(super) fn is_waiting(&self) -> bool {
        !self.saga.has_ended()
            && !self.saga.record.is_running()
            && self.is_idle()
            && !self.saga.has_changes()
    }

    fn deadline(&self) -> Option<Time> {
        self.saga.history.deadline.filter(|_| self.saga.history.outcome.is_none())
    }

    fn has_fired(&self, due: Time) -> bool {
        !self.signals.is_unread && self.now.has_reached(due)
    }

    /// The next time on each clock at which there is something to do.
    pub(super) fn next_times(&self) -> Vec<Time> {
        let retry =
            self.saga.failures.next_retry(self.now).filter(|_| self.saga.record.block.is_none());
        let times = self.timers().map(|(_, due)| due).chain(self.deadline());
        let times = times.chain(retry).chain(self.attempt_timeouts());
        let times: Vec<_> = times.filter(|time| !self.now.has_reached(*time)).collect();
        let first = |clock| {
            times.iter().copied().filter(|time| time.clock() == clock).min_by_key(|time| time.ms)
        };
        [Clock::Journal, Clock::Wall].into_iter().filter_map(first).collect()
    }

    fn set_alarms(&mut self) {
        if self.saga.has_ended() {
            return self.saga.record.alarms.clear();
        }
        let has_work = self.has_more
            || self.signals.is_unread
            || self.is_calling()
            || self.runnable().next().is_some()
            || (self.saga.history.has_remote_steps && self.due_calls().next().is_some());
        self.saga.record.alarms = match has_work {
            true if self.saga.record.is_running() => return,
            true => vec![self.now.ready()],
            false => self.next_times(),
        };
    }
}
