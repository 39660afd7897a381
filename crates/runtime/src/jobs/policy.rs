//! The stored form of a job's own options: its retries, its timeout, its urgency, its expiry and its kept status.

use std::time::Duration;

use catga_vocabulary::{Retry, SendPolicy, Timestamp};
use prost::Message;

use crate::command::Commands;
use crate::scheduler::time::{Clock, Now, Time};

/// A [`SendPolicy`] in the record of a job. A zero means that the option is not set.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StoredPolicy {
    #[prost(uint32, tag = "1")]
    attempts: u32,
    #[prost(uint64, tag = "2")]
    delay_ms: u64,
    #[prost(uint64, tag = "3")]
    delay_max_ms: u64,
    #[prost(bool, tag = "4")]
    has_jitter: bool,
    #[prost(uint64, tag = "5")]
    attempt_timeout_ms: u64,
    #[prost(bool, tag = "6")]
    pub(super) is_urgent: bool,
    /// The wall time at which the job expires. Journal time would not do: it stands still while no node runs, and a
    /// login code must not be mailed after an outage of an hour.
    #[prost(uint64, tag = "7")]
    expires_ms: u64,
    #[prost(uint64, tag = "8")]
    pub(super) keep_status_ms: u64,
    #[prost(bool, tag = "9")]
    pub(super) ignores_rejection: bool,
}

impl StoredPolicy {
    /// The stored form of `policy` for a job that is due at the wall time `due`; `None` if no option is set.
    pub(super) fn of(policy: &SendPolicy, due: Timestamp) -> Option<Box<Self>> {
        if *policy == SendPolicy::default() {
            return None;
        }
        let expiry = |time| due.as_millis().saturating_add(millis(time));
        let mut stored = Self {
            attempt_timeout_ms: policy.attempt_timeout.map_or(0, millis),
            is_urgent: policy.is_urgent,
            expires_ms: policy.expires_after.map_or(0, expiry),
            keep_status_ms: policy.keep_status.map_or(0, millis),
            ignores_rejection: policy.ignores_rejection,
            ..Self::default()
        };
        if let Some(retry) = policy.retry {
            stored.attempts = retry.attempts;
            stored.delay_ms = millis(retry.delay);
            stored.delay_max_ms = millis(retry.delay_max);
            stored.has_jitter = retry.has_jitter;
        }
        Some(Box::new(stored))
    }

    pub(super) fn retry(self) -> Option<Retry> {
        if self.attempts == 0 {
            return None;
        }
        let delay = Duration::from_millis(self.delay_ms);
        let mut retry = Retry::new(self.attempts, delay);
        retry.delay_max = Duration::from_millis(self.delay_max_ms);
        retry.has_jitter = self.has_jitter;
        Some(retry)
    }

    pub(super) fn attempt_timeout(self) -> Option<Duration> {
        (self.attempt_timeout_ms > 0).then(|| Duration::from_millis(self.attempt_timeout_ms))
    }

    pub(super) fn expiry(self) -> Option<Time> {
        (self.expires_ms > 0).then(|| Time::new(Clock::Wall, self.expires_ms))
    }

    /// Moves the expiry with the due time, from the wall time `from_ms` to `to_ms`.
    pub(super) fn move_expiry(&mut self, from_ms: u64, to_ms: u64) {
        if self.expires_ms > 0 {
            self.expires_ms = self.expires_ms.saturating_sub(from_ms).saturating_add(to_ms);
        }
    }

    /// Lets the job run whenever it is due.
    pub(super) fn remove_expiry(&mut self) {
        self.expires_ms = 0;
    }
}

/// True if there is an `expiry`, and that wall time has passed.
pub(super) async fn has_passed(commands: &Commands, expiry: Option<Time>) -> bool {
    let Some(expiry) = expiry else { return false };
    if Now::of(commands).wall.as_millis() < expiry.ms {
        return false;
    }
    // A wall clock that is wrong must not drop jobs, so the other members confirm it, as for a date.
    if !Now::of(commands).has_reached(expiry) {
        commands.clock.confirm_wall().await;
    }
    Now::of(commands).has_reached(expiry)
}

/// Rounds up, so that a short time does not become the zero of an unset option.
fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
