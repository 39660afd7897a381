//! The main loop of a saga's machine. It runs the function, records one new result, and repeats that until nothing
//! changes.
//!
//! Results are recorded one at a time, and the function runs after each. A replay delivers them in the same order, so
//! that a `select` has the same winner again. "Recorded" here means added to the pending writes of the next effect.
//!
//! # Alarms
//!
//! The *alarms* of a saga are the times at which the scheduler must give it a worker. For each alarm, the next effect
//! writes a *pointer*: a record that tells the scheduler when the saga is due.
//!
//! A saga with work to do has one `ready` alarm, which is due at once, so that another node continues the saga after a
//! crash. A waiting saga has at most one alarm on each clock (journal time and wall time), for its next timer, deadline
//! or retry.
//!
//! # Blocking
//!
//! A saga that cannot go on is *blocked*. It is *paused* if its function has not ended yet, and *stuck* if it was
//! compensating.
//!
//! The saga's record then has a [`Blocker`] with the reason, and the saga runs nothing until an operator repairs it. If
//! another release might get further, the blocker is marked `is_by_code`, and the saga is also retried whenever a node
//! takes over the sagas, for example after a deployment.

use catga_vocabulary::saga::StepResult;

use super::Machine;
use super::attempts::UnrecordedResult;
use super::open_steps::awaited_in;
use super::remote_calls::RemoteCalls;
use crate::base::stored_texts::cancel_reason::BY_DEADLINE;
use crate::base::stored_texts::{QUOTE, split_quote};
use crate::base::supervisor::Interrupted;
use crate::sagas::records::event::SagaChange;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::upcast::check_commands;
use crate::sagas::replay::function::Function;
use crate::sagas::waits::paused_children::note_pause;
use crate::scheduler::time::{Clock, Time};

/// Once the pending events exceed this size, the worker commits them before the saga continues.
const BATCH_BYTES: usize = 1 << 20;

impl Machine {
    /// Records the new results, and runs the function as far as it gets without a commit.
    pub(crate) fn advance(&mut self) {
        self.run.now = self.run.scheduler.now();
        self.run.must_advance_again = false;
        self.attempts.has_polled_function = false;
        self.run.open.resume_retries(self.run.now.journal_ms, &self.run.saga.history);

        loop {
            match self.advance_once() {
                Ok(true) => {}
                Ok(false) => break,
                // Keep looping after the block: a saga that is also cancelled must still end.
                Err(blocker) => self.block(blocker),
            }
        }

        if !self.remote_calls.is_empty() {
            self.remote_calls.drop_stale(&self.run);
        }
        self.set_alarms();
    }

    /// Makes one move: records the function's outcome, moves the saga towards its end, or records one result. Returns
    /// false if none of these is possible.
    fn advance_once(&mut self) -> Result<bool, Blocker> {
        let has_outcome = self.run.saga.history.outcome.is_some();
        self.check_for_unread_signals();

        // Results that have arrived are recorded before the deadline cancels the saga.
        if self.run.cancel_reason.is_none()
            && self.attempts.results.is_empty()
            && self.run.deadline().is_some_and(|due| self.run.has_fired(due))
        {
            self.run.cancel_reason = Some(BY_DEADLINE.to_owned());
        }

        // Cancelling a paused saga unblocks it. The saga then ends without running its function, which might only block
        // it again.
        let is_cancelled = self.run.cancel_reason.is_some();
        if is_cancelled && !has_outcome {
            self.has_lost_function |= self.run.saga.record.block.take().is_some();
        }

        let is_blocked = self.run.saga.record.block.is_some();
        if self.run.saga.has_ended() || is_blocked || self.run.must_advance_again {
            return Ok(false);
        }

        let has_advanced = if has_outcome {
            self.run.end_if_compensated()?
        } else if !is_cancelled {
            self.run_function()?
        } else if self.has_lost_function {
            self.cancel_if_idle()
        } else {
            // Although the saga is cancelled, the function still gets the results of its running steps. It may then
            // answer, or call `saga.keep()`, which exempts the steps that have succeeded so far from compensation.
            self.run_function()? || self.cancel_if_idle()
        };
        if has_advanced {
            return Ok(true);
        }

        // The function has just run, and may await other steps than before.
        self.check_for_unread_signals();
        self.record_next_result()
    }

    /// Records one result. Returns false if there is none, or if the pending effect is too large for another.
    fn record_next_result(&mut self) -> Result<bool, Blocker> {
        self.run.must_advance_again = self.run.saga.pending_bytes > BATCH_BYTES;
        if self.run.must_advance_again {
            return Ok(false);
        }

        if let Some((step, ended)) = self.remote_calls.next_ended() {
            self.finish_remote_attempt(step, ended.purpose, ended.result)?;
            return Ok(true);
        }

        let Some(UnrecordedResult { step, result }) = self.next_result() else { return Ok(false) };
        self.finish_attempt(step, result);
        Ok(true)
    }

    /// The next result to record, from an attempt on this node, a wait or a timer.
    ///
    /// Timers come last, unless the next result is an event (or the end of an awaited stream) and a timer was due
    /// before it. For example, a timer that was due at 10:00 completes before an event from 10:05.
    fn next_result(&mut self) -> Option<UnrecordedResult> {
        let run = &self.run;
        let signal_time = self.attempts.results.front().and_then(|next| {
            let noted = run.signals.times.get(&next.step).copied();
            match &next.result {
                Ok(StepResult::Event(event)) => noted.or(Some(event.meta.at)),
                _ => noted,
            }
        });
        let earlier_timer =
            signal_time.and_then(|at| run.next_timer(Some(at), self.function.as_deref()));

        earlier_timer
            .or_else(|| self.attempts.next_ended(run, self.function.as_deref_mut()))
            .or_else(|| run.next_timer(None, self.function.as_deref()))
    }

    /// Asks for a read of the signals (awaited events and the ends of children) if the saga needs one even without a
    /// wake-up. `Signals::needs_read` lists the cases.
    fn check_for_unread_signals(&mut self) {
        let run = &mut self.run;
        if let Some(function) = self.function.as_deref()
            && run.signals.has_waits()
        {
            let due_times = run.timers(Some(function)).map(|timer| timer.due).chain(run.deadline());
            let needs_read = run.signals.needs_read(function, run.now, due_times);
            run.signals.is_unread |= needs_read;
        }
    }

    /// Gives the function its recorded results, and plans the steps that it asks for. Returns true if it has ended.
    fn run_function(&mut self) -> Result<bool, Blocker> {
        let was_started = self.function.is_some();
        let mut function = match self.function.take() {
            Some(function) => function,
            None => self.start_function()?,
        };
        let replayed = function.replay(&self.run.saga.history);

        // If the function fails, `plan_before_pause` still records its last `keep`, compensation and deadline requests.
        // Skip that if the failure came while the requests were being matched to the recorded steps. Such a failure
        // suggests a wrong release, and rolling the release back would not undo a recorded `keep`.
        let is_mismatch = replayed.as_ref().is_err_and(|blocker| blocker.step.is_some());
        let fits_history =
            (was_started && !is_mismatch) || replayed.is_ok() || function.has_claimed_all();

        let planned = replayed.and_then(|answer| {
            let next_input = self.run.plan_requests(&mut function, &mut self.attempts)?;
            Ok((answer, next_input))
        });
        if planned.is_err() && fits_history {
            self.run.plan_before_pause(&mut function);
        }
        let (answer, next_input) = planned?;

        self.function = Some(function);
        match (answer, next_input) {
            (Some(answer), _) => self.close(self.run.answer_event(answer, self.error_watch)?),
            (None, Some(input)) => self.close(SagaChange::Continued(input)),
            (None, None) => return Ok(false),
        }
        Ok(true)
    }

    /// Starts the saga's function from its beginning, with the input of the current run.
    fn start_function(&self) -> Result<Box<Function>, Blocker> {
        let catalog = &self.run.scheduler.catalog;
        let node = &self.run.scheduler.node;
        // A saga that this process has just begun has no value of another release.
        if self.run.saga.loaded_upto.0 > 0 {
            check_commands(catalog, &self.run.saga.history).map_err(Blocker::by_code)?;
        }
        Ok(Box::new(Function::start(catalog, &self.run.saga, node.host.build_id())?))
    }

    /// Records the answer of a cancelled saga, unless its function may still get a result. Returns true if it has
    /// recorded the answer.
    ///
    /// Such a result can come from a running attempt, from a deferred step (whose result is stored but not delivered
    /// yet), or from a step that runs in another application and has no compensation.
    fn cancel_if_idle(&mut self) -> bool {
        let run = &self.run;
        let function = self.function.as_deref();
        let may_get_result = self.attempts.awaited(function).next().is_some()
            || run.next_deferred(function).is_some()
            || awaited_in(&run.saga.history.unsettled, function)
                .any(|step| run.needs_withdrawal_first(step));
        if may_get_result {
            return false;
        }

        let was_failing = match function {
            Some(function) => run.awaits_failing_step(function),
            None => self.has_lost_function,
        };
        self.close(run.cancellation_event(was_failing));
        true
    }

    /// Drops the function, and records the `outcome` of its run.
    fn close(&mut self, outcome: SagaChange) {
        self.function = None;
        self.run.close(outcome, &mut self.attempts);
    }

    /// Updates the alarms in the saga's record. They decide whether the saga counts as running or as waiting.
    fn set_alarms(&mut self) {
        if self.run.saga.has_ended() {
            self.run.saga.record.alarms.clear();
        } else if !self.has_work() {
            // The saga waits, so forget when it was last blocked (paused or stuck). A later block counts as a new one.
            self.run.saga.record.retried_block_ms = 0;
            self.run.saga.record.alarms = self.next_due_times();
        } else if !self.run.saga.record.is_running() {
            // The saga starts running. One that runs already keeps its `ready` alarm, so that its pointer is not
            // rewritten by each effect.
            self.run.saga.record.alarms = vec![self.run.now.ready()];
        }
    }

    /// True if the saga can go on without a wake-up or an alarm.
    fn has_work(&self) -> bool {
        let run = &self.run;
        let function = self.function.as_deref();
        run.must_advance_again
            || run.signals.is_unread
            || self.awaits_attempts()
            || self.has_local_attempt_due()
            || self.attempts.awaited_refused(run, function).next().is_some()
            || (run.saga.history.has_remote_steps
                && self.remote_calls.due(run, function).next().is_some())
    }

    /// For each clock, the next future time at which a timer, the deadline, a retry or the timeout of an attempt is
    /// due.
    pub(crate) fn next_due_times(&self) -> Vec<Time> {
        let run = &self.run;
        let function = self.function.as_deref();
        let is_blocked = run.saga.record.block.is_some();
        let next_retry = if is_blocked { None } else { run.saga.failures.next_retry(run.now) };

        let future_times: Vec<_> = run
            .timers(function)
            .map(|timer| timer.due)
            .chain(run.deadline())
            .chain(next_retry)
            .chain(self.attempts.timeouts(function))
            .filter(|time| !run.now.has_reached(*time))
            .collect();

        let earliest_on = |clock| {
            let on_clock = future_times.iter().copied().filter(|time| time.clock() == clock);
            on_clock.min_by_key(|time| time.ms)
        };
        [Clock::Journal, Clock::Wall].into_iter().filter_map(earliest_on).collect()
    }

    /// Records `blocker`, and drops the function and all running attempts.
    pub(super) fn block(&mut self, mut blocker: Blocker) {
        // A reason may end by quoting an error of the program. Clean that quote, since it may contain personal data.
        if let Some((explanation, quote)) = split_quote(&blocker.reason) {
            let quote = self.run.scheduler.node.error_texts.clean(self.error_watch, quote);
            blocker.reason = format!("{explanation}{QUOTE}{quote}");
        }

        // If the saga was retried after a takeover and is blocked again, keep the time of the original block.
        let blocked_at_ms = match self.run.saga.record.retried_block_ms {
            0 => self.run.now.wall.as_millis(),
            original_ms => original_ms,
        };
        blocker.origin.get_or_insert_default().at_ms = blocked_at_ms;

        if blocker.is_by_event {
            note_pause(&mut self.run.saga);
        }
        self.function = None;
        self.run.saga.record.block = Some(blocker);
        self.attempts.clear();
        self.remote_calls = RemoteCalls::default();
        self.run.signals.times.clear();
    }

    /// Blocks a saga whose previous worker has panicked or has ended the process.
    pub(crate) fn block_after(&mut self, why: &Interrupted) {
        if self.run.saga.has_ended() {
            return;
        }

        // Move all steps that wait for a retry back among the due ones, so that `suspected_step` considers them too.
        self.run.open.resume_retries(u64::MAX, &self.run.saga.history);
        let step = self.suspected_step();

        // After a panic, the next node to take over the sagas retries this one, since its release may have a fix. After
        // a crash it does not, since the saga might crash that node too.
        let is_by_crash = matches!(why, Interrupted::Crashed(_));
        let is_by_code = !is_by_crash;
        self.block(Blocker { step, is_by_code, is_by_crash, ..Blocker::by_code(why.to_string()) });
    }

    /// The step that an operator may skip after a panic or a crash. `None` if several steps could be the cause.
    fn suspected_step(&self) -> Option<u32> {
        let history = &self.run.saga.history;
        if history.outcome.is_some() {
            return history.next_compensation().map(|(step, _)| step);
        }

        let attempted = self.run.open.commands.iter().chain(&self.run.open.external).copied();
        let mut suspects = attempted.filter(|step| history.step(*step).is_open());
        let first = suspects.next()?;
        suspects.next().is_none().then_some(first)
    }
}
