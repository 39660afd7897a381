//! The main loop of a saga's machine. It runs the function, records one new result, and repeats that until nothing
//! changes.
//!
//! Results are recorded one at a time, and the function runs after each. A replay delivers them in the same order, so
//! that a `select` has the same winner again. "Recorded" here means added to the pending writes of the next effect.

use catga_vocabulary::saga::StepResult;

use super::Machine;
use super::attempts::UnrecordedResult;
use super::open_steps::awaited_in;
use crate::base::stored_texts::cancel_reason::BY_DEADLINE;
use crate::sagas::records::event::SagaChange;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::upcast::check_commands;
use crate::sagas::replay::function::Function;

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
}
