//! Says how often a subscriber attempts an event, and how long it waits between the attempts.
//!
//! | | by default | with the option `retry` |
//! |---|---|---|
//! | attempts | `limits.delivery_attempts` | those of the policy |
//! | delays | from 100 ms, doubling up to a minute | those of the policy |
//! | a circuit breaker is open, or the subscriber returns `overloaded` | the attempt does not count | it counts |
//! | events of many streams fail | that is an [outage](crate::subscribers::dead_letters::queue) | each gives up |
//!
//! An outage of the node itself, such as a lost leader, uses up no attempt in either case. Neither does the wait for a
//! guard's rate limit. Sends and steps apply a `Retry` in the same way.

use std::time::Duration;

use super::target::DeliveryError;
use crate::base::context::NodeContext;
use crate::base::retry_hints::{Outage, Reason, RetryHints};
use crate::base::supervisor::BACKOFF;
use crate::subscribers::Subscription;

impl Subscription {
    /// The number of attempts in a full set.
    pub(crate) fn attempts_max(&self, node: &NodeContext) -> u32 {
        self.retry.map_or(node.limits.delivery_attempts, |retry| retry.attempts)
    }

    /// The delay after `failed` attempts of one set.
    pub(crate) fn delay_after(&self, failed: u32, node: &NodeContext) -> Duration {
        let random = node.host.random();
        match self.retry {
            Some(retry) => retry.delay_after(failed, random),
            None => BACKOFF.delay(failed.saturating_sub(1), random),
        }
    }

    /// The outage that an error with `hints` reports. An attempt that fails for that reason does not count.
    pub(crate) fn outage(&self, hints: RetryHints) -> Option<Outage> {
        if self.retry.is_some() && !hints.is_of_node() { None } else { hints.outage() }
    }

    /// Turns an attempt that a circuit breaker has postponed into a failed one, if the subscriber has a policy. Otherwise three
    /// attempts could last as long as the outage of the called system.
    pub(super) fn count_postponed(&self, error: DeliveryError) -> DeliveryError {
        match error {
            DeliveryError::Postponed { mut error, wait, .. }
                if self.retry.is_some() && error.hints.reason != Some(Reason::Queued) =>
            {
                error.hints = error.hints.with_wait(wait);
                DeliveryError::Failed(error)
            }
            error => error,
        }
    }
}
