//! Records the failed attempts of a work item, such as a job or the step of a saga.
//!
//! From these failures, [`decide`] derives the next attempt. They also say whether the leader's health warns about the
//! item.

use std::time::Duration;

use catga_vocabulary::Due;
use prost::Message;

use super::time::{Now, Time};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::error_texts::shortened;
use crate::base::retry_hints::record::RetryHintsRecord;
use crate::base::retry_hints::{Reason, RetryHints};
use crate::base::stored_texts;
use crate::base::supervisor::{BACKOFF, Setback};
use crate::command::Commands;
use crate::retry::{Next, Policy, Tally, decide};

/// The number of failed attempts at which the leader's health warns about a job or a step.
const WARN_ATTEMPTS: u32 = 10;

/// The failed attempts at a job or a step. They are stored in the journal, so that waiting for a retry takes no
/// memory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failures {
    /// The number of failed attempts. Postponed attempts do not count.
    #[prost(uint32, tag = "1")]
    pub(crate) attempts: u32,
    /// The journal time at which `limits.retry_period` began. That is the time of the first failure, unless an outage
    /// of the node has restarted the period: see [`decide`].
    #[prost(uint64, tag = "2")]
    pub(crate) since_ms: u64,
    #[prost(string, tag = "3")]
    pub(crate) last_error: String,
    #[prost(message, required, tag = "4")]
    pub(crate) next_attempt: Time,
    /// True if the attempts have crashed the process.
    #[prost(bool, tag = "5")]
    pub(crate) is_by_crash: bool,
    /// The [hints](Self::hints) of the last error. `None` if the record was stored without them.
    #[prost(message, optional, boxed, tag = "6")]
    stored_hints: Option<Box<RetryHintsRecord>>,
}

impl Failures {
    /// Adds an attempt that has failed with `error`, and sets the time of the next one by `policy`.
    pub(crate) fn add(
        &mut self,
        policy: &Policy,
        error: &AttemptFailure,
        commands: &Commands,
    ) -> Next {
        let now = Now::of(commands);
        let journal_time = Duration::from_millis(now.journal_ms);
        let random = commands.node.host.random();
        let mut tally = self.tally(policy);
        let next = decide(policy, &mut tally, error.kind, error.hints(), journal_time, random);
        let is_first = self.attempts == 0 && tally.attempts > 0;
        if let Some(since) = tally.since {
            self.since_ms = since.as_millis() as u64;
        } else if is_first || error.hints().is_of_node() {
            self.since_ms = now.journal_ms;
        }
        self.attempts = tally.attempts;

        self.next_attempt = match next {
            Next::Postponed(wait) => {
                self.postpone(error, wait, commands);
                return next;
            }
            // The delay of a `Retry` may be long, so treat it like a timer: time in which no node ran counts towards it.
            Next::Retry(wait) if policy.retry.is_some() => {
                let mut time = now.after(wait);
                time.set_after = now.time_of(Due::After(wait)).set_after;
                time
            }
            Next::Retry(wait) => now.after(wait),
            Next::DeadLetter => now.after(error.hints().wait()),
        };
        self.set_last_error(&error.to_string(), error.hints());
        next
    }

    /// The record does not say whether the period is running, but its last error does.
    fn tally(&self, policy: &Policy) -> Tally {
        let hints = self.hints();
        let has_begun = if policy.retry.is_some() { hints.is_of_node() } else { self.attempts > 0 };
        let is_running = has_begun && !hints.is_node_outage();
        Tally {
            attempts: self.attempts,
            since: is_running.then(|| Duration::from_millis(self.since_ms)),
        }
    }

    /// Schedules the next attempt without counting a failure.
    pub(crate) fn postpone(&mut self, error: &AttemptFailure, wait: Duration, commands: &Commands) {
        self.next_attempt = Now::of(commands).after(wait.max(error.hints().wait()));
        // Store the error without the wait that it asks for, since `are_many` would warn about a long wait. A
        // postponement is no failure, and the dependency that asks for the wait has a finding of its own.
        let text = stored_texts::without_wait(&error.to_string());
        self.set_last_error(&text, error.hints().with_wait(Duration::ZERO));
    }

    /// Stores the shortened `text` of an error together with its `hints`.
    pub(crate) fn set_last_error(&mut self, text: &str, hints: RetryHints) {
        self.last_error = shortened(text);
        self.stored_hints = Some(Box::new(hints.into()));
    }

    /// Describes the last attempt for the supervisor, which reports long streaks of attempts without a success.
    ///
    /// The result tells the supervisor to stay silent if another finding covers the problem. An outage of the node has
    /// such a finding. So do [many](Self::are_many) failures, which the leader reports when it counts the work items.
    /// But the leader sees them only if they are stored in the journal, that is, if `are_recorded` is true.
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
    /// Normally that takes [`WARN_ATTEMPTS`] failures. But if the attempts time out, or the error asks for long waits,
    /// so many failures would take too long, and the warning comes earlier.
    pub(crate) fn are_many(&self) -> bool {
        let hints = self.hints();
        let waited = hints.wait().saturating_mul(self.attempts);
        let has_waited_long = waited > BACKOFF.longest(u32::MAX);
        let has_timed_out = hints.reason == Some(Reason::TimedOut);
        // If a handler with a `Tx` hangs, its error is a missed deadline, not a timeout. Warn about that only from the
        // second failure on, since an election can also cause a single missed deadline.
        let misses_deadlines = self.attempts > 1 && hints.reason == Some(Reason::MissedDeadline);
        self.attempts >= WARN_ATTEMPTS || has_waited_long || has_timed_out || misses_deadlines
    }
}
