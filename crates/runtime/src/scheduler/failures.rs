//! Records the failed attempts of a job, such as a send or the step of a saga.
//!
//! These failures decide when the next attempt is made, whether the job is given up, and whether the leader's health
//! warns about the job.

use std::time::Duration;

use prost::Message;

use super::time::{Now, Time};
use crate::base::error_texts::shortened;
use crate::base::job_error::{JobError, JobErrorKind};
use crate::base::retry_hints::record::RetryHintsRecord;
use crate::base::retry_hints::{Reason, RetryHints};
use crate::base::stored_texts;
use crate::base::supervisor::{BACKOFF, Setback};
use crate::command::Commands;

/// The number of failed attempts at which the leader's health warns about a send or a step.
const WARN_ATTEMPTS: u32 = 10;

/// The shortest time between two attempts under a `Retry`, during an outage of the node itself.
pub(crate) const OUTAGE_WAIT: Duration = Duration::from_secs(5);

/// What a failed attempt means for a send or a step to which the program has given a `Retry`.
pub(crate) enum UnderPolicy {
    /// The attempt counts against the policy's limit. The next one begins after at least `wait_min`.
    Counts { wait_min: Duration },
    /// The node itself is unavailable. The attempt does not count, and is repeated after this time.
    Waits(Duration),
}

impl UnderPolicy {
    /// Returns `None` if the policy has no say: the error is permanent, or nothing has failed. That is so if the job
    /// only waits for its turn at a guard's rate limit, or for a slow handler of another application.
    ///
    /// An attempt counts even if it was only postponed because a called system is down. Otherwise the job would never
    /// give up.
    pub(crate) fn of(error: &JobError) -> Option<Self> {
        let wait_min = match (error.kind, error.hints().reason) {
            (JobErrorKind::Permanent, _)
            | (JobErrorKind::Postponed(_), Some(Reason::CalleeAtWork | Reason::Queued)) => {
                return None;
            }
            (JobErrorKind::Postponed(wait), _) => wait,
            (JobErrorKind::Transient, _) => Duration::ZERO,
        };
        if error.hints().is_node_outage() {
            return Some(Self::Waits(wait_min.max(OUTAGE_WAIT)));
        }
        Some(Self::Counts { wait_min })
    }
}

/// The failed attempts at a send or a step. They are stored in the journal, so that waiting for a retry takes no
/// memory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failures {
    /// The number of failed attempts. Postponed attempts do not count.
    #[prost(uint32, tag = "1")]
    pub(crate) attempts: u32,
    /// The journal time at which `limits.retry_period` began. That is the time of the first failure, unless an outage
    /// of the node has restarted the period: see [`add`](Self::add).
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
    /// Adds a failed attempt, and sets the time of the next one by the backoff.
    ///
    /// Returns false once the attempts have failed for `limits.retry_period`. That period restarts after an *outage of
    /// the node*: errors which say that the journal, the leader or a view is unavailable.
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
        // Start the period at the first failure. Restart it at each failure during an outage, and at the first failure
        // afterwards, so that no job is given up because of an outage.
        if self.attempts == 0 || error.hints().is_node_outage() || self.hints().is_node_outage() {
            self.since_ms = now.journal_ms;
        }
        self.next_attempt = now.after(wait.max(error.hints().wait()));
        self.attempts = self.attempts.saturating_add(1);
        self.set_last_error(&error.to_string(), error.hints());

        let failing_for = Duration::from_millis(now.journal_ms.saturating_sub(self.since_ms));
        failing_for < commands.node.limits.retry_period
    }

    /// Notes that the node has no room for an attempt. Returns false once that has lasted for `limits.retry_period`.
    ///
    /// Call this before the error is stored: if the last error was another one, the period begins now.
    pub(crate) fn note_overload(&mut self, commands: &Commands) -> bool {
        let now_ms = Now::of(commands).journal_ms;
        if !self.hints().is_of_node() {
            self.since_ms = now_ms;
        }
        Duration::from_millis(now_ms.saturating_sub(self.since_ms))
            < commands.node.limits.retry_period
    }

    /// Schedules the next attempt without counting a failure.
    pub(crate) fn postpone(&mut self, error: &JobError, wait: Duration, commands: &Commands) {
        self.next_attempt = Now::of(commands).after(wait.max(error.hints().wait()));
        // Store the error without the wait that it asks for, since `are_many` would warn about a long wait. A
        // postponement is no failure, and the dependency that asks for the wait has a finding of its own.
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
    /// The result tells the supervisor to stay silent if another finding covers the problem. An outage of the node has
    /// such a finding. So do [many](Self::are_many) failures, which the leader reports when it counts the jobs. But the
    /// leader sees them only if they are stored in the journal, that is, if `are_recorded` is true.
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
