//! Decides what follows a failed attempt at a job, a step of a saga, an event of a subscriber, or a message of an inbox
//! or an outbox.
//!
//! [`decide`] is pure. Each kind of work keeps its own [`Tally`], reads its own clock, and does its own waiting.
//!
//! | the error | by default | with a `Retry` of the program |
//! |---|---|---|
//! | is permanent | ends the work | ends the work |
//! | is an outage of the node | is awaited, and restarts the period | the same |
//! | is an overload | is awaited for the period | the same if it is the node's own; otherwise it counts |
//! | postpones the work, as an open circuit breaker does | is awaited | counts, unless the work only waits its turn |
//! | is any other | counts | counts |
//!
//! The *period* is `limits.retry_period`. [`WorkClass`] has the differences between the kinds of work, and their reasons.

#[cfg(test)]
mod tests;

use std::time::Duration;

use catga_config::Limits;
use catga_vocabulary::Retry;

use crate::base::attempt_failure::FailureKind;
use crate::base::retry_hints::{Reason, RetryHints};
use crate::base::supervisor::BACKOFF;

/// The shortest time between two attempts at stored work, during an outage or an overload of the node.
pub(crate) const OUTAGE_WAIT: Duration = Duration::from_secs(5);

/// The kinds of work, as far as their retries differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkClass {
    /// A job or a step, which holds up no other work. By default only the period limits it. So an outage or an overload
    /// may count too, which lengthens the delays and saves writes to the journal.
    Job,
    /// A subscriber's event. A period of overload costs one attempt, since the period is measured from the last
    /// recorded failure.
    Subscriber,
    /// A message of an inbox or an outbox. It holds up the later ones, so the period limits its postponements too.
    Bridge,
}

/// The limits and the delays of the attempts at one item.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    class: WorkClass,
    /// The program's own policy.
    pub(crate) retry: Option<Retry>,
    /// The number of attempts that may count. It does not limit a job without a `retry`.
    pub(crate) attempts_max: u32,
    period: Duration,
}

/// The failures of one item so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The failed attempts that have counted.
    pub(crate) attempts: u32,
    /// When the period began, by the caller's clock. `None` if it is not running.
    pub(crate) since: Option<Duration>,
}

/// What follows a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The attempt does not count, and is repeated after at least this time.
    Postponed(Duration),
    /// The attempt counts, and the next one follows after this time.
    Retry(Duration),
    /// The attempt counts, and was the last one.
    DeadLetter,
}

impl Policy {
    pub(crate) fn new(class: WorkClass, retry: Option<Retry>, limits: &Limits) -> Self {
        let attempts_max = retry.map_or(limits.delivery_attempts, |retry| retry.attempts);
        Self { class, retry, attempts_max, period: limits.retry_period }
    }

    /// The policy for work whose period never ends, such as a step with a time limit of its own.
    pub(crate) fn without_period(self) -> Self {
        Self { period: Duration::MAX, ..self }
    }

    /// The policy for work whose last pause has ended `unpaused_for` ago. The end of a pause restarts the period.
    pub(crate) fn after_pause(self, unpaused_for: Duration) -> Self {
        if unpaused_for < self.period { self.without_period() } else { self }
    }

    /// True if a period that began at `since` has ended.
    pub(crate) fn is_overdue(&self, since: Duration, now: Duration) -> bool {
        now.saturating_sub(since) >= self.period
    }

    /// True if a postponed attempt is an ordinary failure. Otherwise the three attempts of a `Retry` could last as long
    /// as the outage of a called system. But nothing has failed if the work only waits for a rate limit, or for a slow
    /// handler of another application.
    pub(crate) fn counts_postponed(&self, hints: RetryHints) -> bool {
        self.retry.is_some() && !matches!(hints.reason, Some(Reason::Queued | Reason::CalleeAtWork))
    }

    /// The delay after `failed` attempts have counted. `random` sets the jitter.
    pub(crate) fn delay_after(&self, failed: u32, random: u64) -> Duration {
        match self.retry {
            Some(retry) => retry.delay_after(failed, random),
            None => BACKOFF.delay(failed.saturating_sub(1), random),
        }
    }
}

/// Adds an attempt that has failed with an error of this `kind` and these `hints` to `tally`, and says what follows.
///
/// `now` may come from any clock, if all calls with one `tally` use the same. `random` sets the jitter.
pub(crate) fn decide(
    policy: &Policy,
    tally: &mut Tally,
    kind: FailureKind,
    hints: RetryHints,
    now: Duration,
    random: u64,
) -> Next {
    let is_job = policy.class == WorkClass::Job;
    let has_only_period = is_job && policy.retry.is_none();
    let wait_min = match kind {
        FailureKind::Postponed(wait) => wait.max(hints.wait()),
        _ => hints.wait(),
    };

    let is_awaited = match kind {
        FailureKind::Permanent => false,
        FailureKind::Postponed(_) if !policy.counts_postponed(hints) => {
            if policy.class != WorkClass::Bridge {
                return Next::Postponed(wait_min);
            }
            true
        }
        _ if policy.retry.is_some() => hints.is_of_node(),
        _ => !is_job && hints.outage().is_some(),
    };

    // Only an outage of the node is awaited without a limit. The item itself may be the cause of any other error.
    let is_in_period = (is_awaited || has_only_period) && !hints.is_node_outage();
    tally.since = is_in_period.then(|| tally.since.unwrap_or(now));
    let is_overdue = tally.since.is_some_and(|since| policy.is_overdue(since, now));
    if is_awaited && !is_overdue {
        return Next::Postponed(if is_job { wait_min.max(OUTAGE_WAIT) } else { wait_min });
    }

    tally.attempts = tally.attempts.saturating_add(1);
    let is_out_of_attempts = !has_only_period && tally.attempts >= policy.attempts_max;
    let is_out_of_time = is_overdue && policy.class != WorkClass::Subscriber;
    if kind == FailureKind::Permanent || is_out_of_attempts || is_out_of_time {
        return Next::DeadLetter;
    }
    if !has_only_period {
        tally.since = None;
    }
    Next::Retry(policy.delay_after(tally.attempts, random).max(wait_min))
}
