//! Sets the alarms of a saga: the times at which the scheduler must give it a worker. For each alarm, the next effect
//! writes a *pointer*: a record that tells the scheduler when the saga is due.
//!
//! A saga with work to do has one `ready` alarm, which is due at once, so that another node continues the saga after a
//! crash. A waiting saga has at most one alarm on each clock (journal time and wall time), for its next timer, deadline
//! or retry.

use super::Machine;
use crate::scheduler::time::{Clock, Time};

impl Machine {
    /// Updates the alarms in the saga's record. They decide whether the saga counts as running or as waiting.
    pub(super) fn set_alarms(&mut self) {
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
}
