//! Applies the retry policy that a function has given a step.
//!
//! The policy is not recorded, so a release can change it for open steps. After the last attempt, the step's time is
//! up: it then ends like one whose `within` has passed, which includes the withdrawal from another application.

use std::time::Duration;

use catga_core::{Due, Retry};
use catga_host::Backoff;

use super::{Machine, streaks};
use crate::base::supervisor::Outage;
use crate::jobs::agenda::downtime::record_clocks;
use crate::jobs::agenda::time::Now;
use crate::jobs::saga::event::{Plan, SagaChange};

/// A delay of zero would never grow, and each failure is an effect.
const DELAY_MIN: Duration = Duration::from_millis(1);

/// The time between the attempts that do not count.
const OUTAGE_WAIT: Duration = Duration::from_secs(5);

impl Machine {
    /// The policy of `step`. Its compensation has none.
    pub(super) fn retry_policy(&self, step: u32) -> Option<Retry> {
        let function = self.function.as_ref().filter(|_| self.saga.history.outcome.is_none())?;
        function.open.get(&step)?.1.retry
    }

    /// Records a failed attempt, and the time of the next one or that there is none. A postponed attempt counts too:
    /// otherwise the step would never give up on a system that is down. An outage of Catga itself does not.
    #[cold]
    pub(super) fn fail_by(&mut self, retry: Retry, step: u32, error: &str, postponed: Duration) {
        let (commands, failures) = (&self.agenda.commands, &mut self.saga.failures);
        if Outage::is_awaited(error) {
            let wait = postponed.max(OUTAGE_WAIT);
            failures.change(step, |it| it.postpone(error, wait, commands));
            self.agenda.metrics.count_step("postponed");
            return streaks::note_failure(self, step, Some(wait));
        }
        let before = failures.get(step).map_or(0, |it| it.attempts);
        let attempts = before.saturating_add(1);
        let delay = retry.delays_after(attempts).map(|(first, longest)| {
            let backoff = Backoff::new(first.max(DELAY_MIN), longest.max(DELAY_MIN));
            backoff.delay(before, commands.node.host.random()).max(postponed)
        });
        // After the last attempt, the wait only keeps another from beginning before the step has ended.
        let wait = delay.unwrap_or(commands.node.limits.attempt_timeout);
        // A delay may be long, so it counts downtimes as a timer does.
        let now = Now::of(commands);
        let set_after = delay.and_then(|delay| now.time_of(Due::After(delay)).set_after);
        failures.change(step, |it| {
            it.add_with(wait, error, commands);
            it.next_attempt.set_after = set_after;
        });
        record_clocks(now, &mut self.saga.pending);
        self.agenda.metrics.count_step("failed");
        streaks::note_failure(self, step, None);
        let plan = &self.saga.history.step(step).plan;
        let (saga, label) = (&self.saga.id, plan.label());
        if delay.is_some() {
            tracing::warn!(%saga, step = label, attempts, error, "a step of a saga failed; trying again");
        } else {
            tracing::warn!(%saga, step = label, attempts, error, "the last attempt at a step of a saga failed");
            let plan = Plan { due: Some(now.time_of(Due::NOW)), is_queued: false, ..plan.clone() };
            self.push(step, SagaChange::Planned(Box::new(plan)));
        }
    }

    /// Why `step` has ended without a result, to follow its name.
    pub(super) fn why_given_up(&self, step: u32) -> &'static str {
        let failed = self.saga.failures.get(step).map_or(0, |it| it.attempts);
        match self.retry_policy(step).map(|retry| retry.delays_after(failed)) {
            Some(None) => "had no result after its last attempt",
            _ => "had no result in time",
        }
    }
}
