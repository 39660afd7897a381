//! Records the failed attempts of a job, such as a send or the step of a saga.
//!
//! From these failures follow the time of the next attempt, whether the job is given up, and whether the health of the
//! leader warns about it.

use std::time::Duration;

use prost::Message;

use super::time::{Now, Time};
use crate::base::error_texts::shortened;
use crate::base::job_error::JobError;
use crate::base::retry_hints::record::RetryHintsRecord;
use crate::base::retry_hints::{Reason, RetryHints};
use crate::base::stored_texts;
use crate::base::supervisor::{BACKOFF, Setback};
use crate::command::Commands;

/// The number of failed attempts at which the leader's health warns about a send or a step.
const WARN_ATTEMPTS: u32 = 10;

/// The failed attempts at a send or a step. They are stored in the journal, so that waiting for a retry takes no
/// memory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failures {
    /// The number of failed attempts. Postponed attempts do not count.
    #[prost(uint32, tag = "1")]
    pub(crate) attempts: u32,
    /// The journal time from which `limits.retry_period` counts: that of the first failure, or the first after an
    /// outage.
    #[prost(uint64, tag = "2")]
    pub(crate) since_ms: u64,
    #[prost(string, tag = "3")]
    pub(crate) last_error: String,
    #[prost(message, required, tag = "4")]
    pub(crate) next_attempt: Time,
    /// True if the attempts have ended the process.
    #[prost(bool, tag = "5")]
    pub(crate) is_by_crash: bool,
    /// The [hints](Self::hints) of the last error. `None` if an earlier build has written the record.
    #[prost(message, optional, boxed, tag = "6")]
    stored_hints: Option<Box<RetryHintsRecord>>,
}

impl Failures {
    /// Adds a failed attempt, and sets the time of the next one by the backoff.
    ///
    /// Returns false once the attempts have failed for `limits.retry_period`. That period begins anew after an outage
    /// of the node.
    pub(crate) fn add(&mut self, error: &JobError, commands: &Commands) -> bool {
        let wait = BACKOFF.delay(self.attempts, commands.node.host.random());
        self.add_with(wait, error, commands)
    }

    /// As [`add`](Self::add), with this `wait` in place of the backoff. The error may ask for a longer wait.
    pub(crate) fn add_with(
        &mut self,
        wait: Duration,
        error: &JobError,
        commands: &Commands,
    ) -> bool {
        let now = Now::of(commands);
        // No job is given up because of an outage. So the period restarts during one, and at the first failure after
        // it.
        if self.attempts == 0 || error.hints().is_node_outage() || self.hints().is_node_outage() {
            self.since_ms = now.journal_ms;
        }
        self.next_attempt = now.after(wait.max(error.hints().wait()));
        self.attempts = self.attempts.saturating_add(1);
        self.set_last_error(&error.to_string(), error.hints());

        let failing_for = Duration::from_millis(now.journal_ms.saturating_sub(self.since_ms));
        failing_for < commands.node.limits.retry_period
    }

    /// Schedules the next attempt without counting a failure.
    pub(crate) fn postpone(&mut self, error: &JobError, wait: Duration, commands: &Commands) {
        self.next_attempt = Now::of(commands).after(wait.max(error.hints().wait()));
        // The wait is removed from the stored error, so that `are_many` does not warn about it. A postponement is no
        // failure, and the dependency that asks for the wait has a finding of its own.
        let text = stored_texts::without_wait(&error.to_string());
        self.set_last_error(&text, error.hints().with_wait(Duration::ZERO));
    }

    /// Stores the shortened `text` of an error together with its `hints`.
    pub(super) fn set_last_error(&mut self, text: &str, hints: RetryHints) {
        self.last_error = shortened(text);
        self.stored_hints = Some(Box::new(hints.into()));
    }

    /// Describes the last attempt for the supervisor, which reports long streaks of attempts without a success.
    ///
    /// The supervisor leaves out what another finding covers. The job counts report many failures, but see them only if
    /// they `are_recorded` in the journal.
    pub(crate) fn setback(&self, postponed_for: Duration, are_recorded: bool) -> Setback<'_> {
        let error = &self.last_error;
        let is_reported = (are_recorded && self.are_many()) || self.hints().is_node_outage();
        Setback { error, postponed_for, is_reported }
    }

    /// What the last error says about retrying, such as its fault code and how long to wait.
    pub(crate) fn hints(&self) -> RetryHints {
        RetryHints::of_record(self.stored_hints.as_deref(), &self.last_error)
    }

    /// True if the health of the leader should warn about these failures.
    ///
    /// Long attempts, and long waits between attempts, must not delay the warning. So they cause it before there are
    /// [`WARN_ATTEMPTS`] failures.
    pub(crate) fn are_many(&self) -> bool {
        let hints = self.hints();
        let waited = hints.wait().saturating_mul(self.attempts);
        let has_waited_long = waited > BACKOFF.longest(u32::MAX);
        let has_timed_out = hints.reason == Some(Reason::TimedOut);
        // A handler with a `Tx` that hangs is ended by its deadline, not by a timeout. An election can cause one missed
        // deadline too, so a first failure of this kind is no reason to warn.
        let misses_deadlines = self.attempts > 1 && hints.reason == Some(Reason::MissedDeadline);
        self.attempts >= WARN_ATTEMPTS || has_waited_long || has_timed_out || misses_deadlines
    }
}
