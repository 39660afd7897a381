//! The record of the failed attempts at a send or a step, and the time of its next attempt.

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

/// The failed attempts at a send or a step. They are recorded, so that waiting for a retry takes no memory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failures {
    #[prost(uint32, tag = "1")]
    pub(crate) attempts: u32,
    /// The journal time of the first failure.
    #[prost(uint64, tag = "2")]
    pub(crate) since_ms: u64,
    #[prost(string, tag = "3")]
    pub(crate) last_error: String,
    #[prost(message, required, tag = "4")]
    pub(crate) next_attempt: Time,
    /// True if the attempts have ended the process.
    #[prost(bool, tag = "5")]
    pub(crate) is_by_crash: bool,
    /// What `last_error` says about the next attempt. None if an earlier build has written the record.
    #[prost(message, optional, boxed, tag = "6")]
    stored_hints: Option<Box<RetryHintsRecord>>,
}

impl Failures {
    /// Adds a failed attempt. Returns false once the attempts have failed for `limits.retry_period`,
    /// which begins anew after an outage of the node.
    pub(crate) fn add(&mut self, error: &JobError, commands: &Commands) -> bool {
        self.add_with(BACKOFF.delay(self.attempts, commands.node.host.random()), error, commands)
    }

    /// As [`add`](Self::add), with this `wait` before the next attempt.
    pub(crate) fn add_with(
        &mut self,
        wait: Duration,
        error: &JobError,
        commands: &Commands,
    ) -> bool {
        let now = Now::of(commands);
        if self.attempts == 0 || error.hints().is_awaited() || self.hints().is_awaited() {
            self.since_ms = now.journal_ms;
        }
        self.next_attempt = now.after(wait.max(error.hints().wait()));
        self.attempts = self.attempts.saturating_add(1);
        self.set_last_error(&error.to_string(), error.hints());
        let failing = Duration::from_millis(now.journal_ms.saturating_sub(self.since_ms));
        failing < commands.node.limits.retry_period
    }

    /// Schedules the next attempt without counting a failure.
    pub(crate) fn postpone(&mut self, error: &JobError, wait: Duration, commands: &Commands) {
        self.next_attempt = Now::of(commands).after(wait.max(error.hints().wait()));
        // This wait is no failure, and the dependency has its own finding.
        let text = stored_texts::without_wait(&error.to_string());
        self.set_last_error(&text, error.hints().with_wait(Duration::ZERO));
    }

    pub(super) fn set_last_error(&mut self, text: &str, hints: RetryHints) {
        self.last_error = shortened(text);
        self.stored_hints = Some(Box::new(hints.into()));
    }

    /// The last attempt, for the streak of its send or step. The count of jobs sees these failures only if `are_recorded`.
    pub(crate) fn setback(&self, postponed_for: Duration, are_recorded: bool) -> Setback<'_> {
        let error = &self.last_error;
        let is_reported = (are_recorded && self.are_many()) || self.hints().is_awaited();
        Setback { error, postponed_for, is_reported }
    }

    /// What the last error says about the next attempt.
    pub(crate) fn hints(&self) -> RetryHints {
        RetryHints::of_record(self.stored_hints.as_deref(), &self.last_error)
    }

    pub(crate) fn are_many(&self) -> bool {
        // Long attempts, and long waits between them, must not delay the warning.
        let hints = self.hints();
        let waited = hints.wait().saturating_mul(self.attempts);
        self.attempts >= WARN_ATTEMPTS
            || waited > BACKOFF.longest(u32::MAX)
            || hints.reason == Some(Reason::TimedOut)
            // A handler with a `Tx` hangs only until its deadline, which an election may use up once.
            || (self.attempts > 1 && hints.reason == Some(Reason::MissedDeadline))
    }
}
