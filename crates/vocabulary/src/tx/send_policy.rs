//! The options of a job that say how it is attempted, and what is kept of it.

use std::time::Duration;

use crate::{Due, Retry, Timestamp};

/// The longest time for which the status of a job is kept. Idempotency keys have the same limit.
const KEEP_MAX: Duration = Duration::from_hours(30 * 24);

/// How a job is attempted, and what is kept of it. The methods of [`SendOptions`](super::SendOptions) set the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendPolicy {
    /// `None` if the job is retried for `limits.retry_period`.
    pub retry: Option<Retry>,
    /// `None` if the limits of the node apply.
    pub attempt_timeout: Option<Duration>,
    /// True if the job overtakes the backlog of its command.
    pub is_urgent: bool,
    /// How long after its due time the job is dropped.
    pub expires_after: Option<Duration>,
    /// How long after its end the result of the job is kept.
    pub keep_status: Option<Duration>,
    /// True if a rejection ends the job without a dead letter or a follow-up.
    pub ignores_rejection: bool,
}

impl SendPolicy {
    /// Checks each option by itself.
    ///
    /// # Errors
    /// Says which option is invalid, and why.
    pub fn check(&self) -> Result<(), String> {
        let times = [
            ("attempt_timeout", self.attempt_timeout),
            ("expires_after", self.expires_after),
            ("keep_status", self.keep_status),
        ];
        for (option, time) in times {
            if time == Some(Duration::ZERO) {
                return Err(format!("its `{option}` is zero"));
            }
        }
        if self.keep_status.is_some_and(|time| time > KEEP_MAX) {
            return Err("its `keep_status` is longer than 30 days".to_owned());
        }
        if let Some(retry) = self.retry {
            let longest = Due::After(retry.delay_max).checked(Timestamp::default());
            longest.map_err(|why| format!("after the longest delay of its `retry`, {why}"))?;
        }
        Ok(())
    }
}
