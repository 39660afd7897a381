//! Applies the rules of [`retry`](crate::retry) to a subscriber.
//!
//! Without the option `retry`, failing events of many streams are also an
//! [outage](crate::subscribers::dead_letters::queue), during which none of them gives up.

use std::time::Duration;

use super::target::DeliveryError;
use crate::base::attempt_failure::FailureKind;
use crate::base::context::NodeContext;
use crate::base::retry_hints::RetryHints;
use crate::retry::{Next, Policy, Tally, WorkClass, decide};
use crate::subscribers::Subscription;

impl Subscription {
    pub(crate) fn retry_policy(&self, node: &NodeContext) -> Policy {
        Policy::new(WorkClass::Subscriber, self.retry, &node.limits)
    }

    /// The number of attempts in a full set.
    pub(crate) fn attempts_max(&self, node: &NodeContext) -> u32 {
        self.retry_policy(node).attempts_max
    }

    /// Decides what follows a transient error of an event that is not set aside, and updates `failed`, the number of
    /// attempts that have counted. No period runs for such an event.
    pub(crate) fn after_failure(
        &self,
        node: &NodeContext,
        failed: &mut u32,
        hints: RetryHints,
    ) -> Next {
        let policy = self.retry_policy(node).without_period();
        let mut tally = Tally { attempts: *failed, since: None };
        let random = node.host.random();
        let next =
            decide(&policy, &mut tally, FailureKind::Transient, hints, Duration::ZERO, random);
        *failed = tally.attempts;
        next
    }

    /// Turns a postponed call into a failed one if it counts, so that the event can be set aside.
    pub(super) fn count_postponed(
        &self,
        node: &NodeContext,
        error: DeliveryError,
    ) -> DeliveryError {
        match error {
            DeliveryError::Postponed { mut error, wait, .. }
                if self.retry_policy(node).counts_postponed(error.hints) =>
            {
                error.hints = error.hints.with_wait(wait);
                DeliveryError::Failed(error)
            }
            error => error,
        }
    }
}
