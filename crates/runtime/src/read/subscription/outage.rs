//! Distinguishes an outage of a subscriber's dependency from events that the subscriber cannot process.
//!
//! During an outage every event fails. The first few become dead letters. Then the subscriber waits, and retries them
//! automatically once the outage is over.

use std::time::Duration;

use catga_core::{RecordedEvent, StreamName};

use super::cause::cause;
use super::cursor::EventPosition;
use super::dead_letter_queue::DeadLetterQueue;
use super::outcome::{DeliveryOutcome, StopReason};
use super::ownership_epoch::OwnershipEpoch;
use crate::SubscriberState;
use crate::base::supervisor::BACKOFF;

/// The number of streams whose events must fail in a row, with the same cause, to count as an outage.
const FAILURES: usize = 3;

/// The step of the backoff at which the probes begin: about a second.
const FIRST_WAIT: u32 = 3;

/// How long an event waits for the end of an outage before it also becomes a dead letter. Several bad events may share
/// a cause, and must not block the other events forever.
const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(300);

/// The maximum number of causes of one outage.
const CAUSES_MAX: usize = 8;

/// The failures since the last delivered event.
#[derive(Debug, Default)]
pub(super) struct RecentFailures {
    /// The common cause of the failures, followed by further causes seen during the outage.
    causes: Vec<String>,
    /// The streams of the events that became dead letters, at most [`FAILURES`].
    streams: Vec<StreamName>,
    /// True if this owner has seen the last of them fail in a way that a retry can change.
    is_transient: bool,
}

/// How a wait for the end of an outage ended.
pub(super) enum Recovery {
    /// The event that waited is delivered.
    Delivered,
    /// The event must be delivered again, with a new budget of attempts.
    Deliver,
    /// The event has waited too long, or cannot succeed. `attempts` is its total number of attempts.
    DeadLetter { attempts: u32, error: String },
}

impl RecentFailures {
    /// Restores the failures of a former owner from its newest dead letters with the same cause.
    pub(super) fn of(queue: &DeadLetterQueue) -> Self {
        let mut failures = Self::default();
        let dead_letters = queue.entries.iter().rev();
        for (entry, dead_letter) in
            dead_letters.filter_map(|entry| Some((entry, entry.dead_letter.as_ref()?)))
        {
            if !failures.streams.is_empty() && !failures.include(&dead_letter.last_error) {
                break;
            }
            failures.add(&entry.stream, &dead_letter.last_error);
        }
        failures
    }

    pub(super) fn add(&mut self, stream: &StreamName, error: &str) {
        if !self.include(error) {
            *self = Self { causes: vec![cause(error)], ..Self::default() };
        }
        if self.streams.len() < FAILURES && !self.streams.contains(stream) {
            self.streams.push(stream.clone());
        }
    }

    /// True if there is an outage and `error` has one of its causes.
    pub(super) fn are_outage(&self, error: &str) -> bool {
        self.streams.len() == FAILURES && self.include(error)
    }

    /// Adds the error of another attempt during the outage: a service that restarts refuses connections, and then
    /// answers late.
    fn add_cause(&mut self, error: &str) {
        if !self.include(error) && self.causes.len() < CAUSES_MAX {
            self.causes.push(cause(error));
        }
    }

    fn include(&self, error: &str) -> bool {
        self.causes.contains(&cause(error))
    }

    pub(super) fn set_transient(&mut self, is_transient: bool) {
        self.is_transient = is_transient;
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

impl OwnershipEpoch<'_> {
    /// Waits for the end of an outage, after `event` has failed `attempts` times. Then retries the dead letters of the
    /// outage, and keeps any that fail again.
    pub(super) async fn wait_for_recovery(
        &mut self,
        event: &RecordedEvent,
        mut attempts: u32,
        error: &str,
    ) -> Result<Recovery, StopReason> {
        if self.unrecorded > 0 {
            self.record().await?;
        }
        let outage = format!(
            "events of {FAILURES} streams failed in a row with the same cause; check the services that the \
             subscriber calls: {error}"
        );
        let give_up_at = self.committer.host.now().saturating_add(OUTAGE_WAIT_MAX);
        for wait in FIRST_WAIT.. {
            // Each probe is recorded, so it waits for the longer backoff of an attempt.
            self.work.failed(&outage);
            self.subscription.set(|status| {
                status.state = SubscriberState::Retrying { attempts, error: error.to_owned() };
            });
            let host = &self.committer.host;
            self.unless_stopped(host.sleep(BACKOFF.delay(wait, host.random()))).await?;
            self.check_active()?;
            // An operator may retry or discard the dead letters meanwhile.
            self.handle_requests().await?;
            let Some(first) = self.dead_letters_of_outage().first().copied() else { break };
            if self.retry(first, self.progress.clone(), 1).await? {
                self.retry_dead_letters_of_outage().await?;
                break;
            }
            if let Some(dead_letter) = self.progress.queue().get(first) {
                self.failures.add_cause(&dead_letter.last_error);
            }
            self.retry_if_due().await?;
            let next = self.progress.after(EventPosition::of(event));
            match self.deliver(event, attempts, &next, 1).await? {
                DeliveryOutcome::Delivered => {
                    // The outage may have ended just now.
                    self.retry_dead_letters_of_outage().await?;
                    self.failures.clear();
                    return Ok(Recovery::Delivered);
                }
                DeliveryOutcome::Permanent { attempts, error } => {
                    return Ok(Recovery::DeadLetter { attempts, error });
                }
                DeliveryOutcome::Failed { attempts: made, error }
                | DeliveryOutcome::Deferred { attempts: made, error, .. } => {
                    attempts = made;
                    self.failures.add_cause(&error);
                }
                DeliveryOutcome::Unreadable(_) => break,
            }
            if self.committer.host.now() >= give_up_at {
                return Ok(Recovery::DeadLetter { attempts, error: error.to_owned() });
            }
        }
        self.failures.clear();
        Ok(Recovery::Deliver)
    }

    /// Notes a delivered event. It may end an outage that no event has waited for.
    pub(super) async fn end_failures(&mut self) -> Result<(), StopReason> {
        if self.failures.is_transient && self.failures.streams.len() == FAILURES {
            Box::pin(self.retry_dead_letters_of_outage()).await?;
        }
        self.failures.clear();
        Ok(())
    }

    /// Delivers the dead letters of the outage again, each once.
    async fn retry_dead_letters_of_outage(&mut self) -> Result<(), StopReason> {
        let dead_letters = self.dead_letters_of_outage();
        let (subscriber, count) = (self.subscription.name, dead_letters.len());
        tracing::info!(subscriber, count, "events are delivered again: retrying the dead letters");
        for dead_letter in dead_letters {
            self.check_active()?;
            self.retry(dead_letter, self.progress.clone(), 1).await?;
        }
        Ok(())
    }

    /// The dead letters with a cause of the outage, oldest first.
    fn dead_letters_of_outage(&self) -> Vec<EventPosition> {
        let dead_letters = self.progress.queue().failed();
        let dead_letters =
            dead_letters.filter(|dead_letter| self.failures.include(&dead_letter.last_error));
        dead_letters.map(|dead_letter| dead_letter.position).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_different_streams_by_one_cause_are_an_outage() {
        let mut failures = RecentFailures::default();
        let stream = |key: &str| StreamName::new("order", key);
        failures.add(&stream("a"), "no answer in 5 s");
        for (key, error) in [("b", "refused"), ("b", "refused"), ("c", "refused")] {
            failures.add(&stream(key), error);
            assert!(!failures.are_outage("refused"), "two streams, and one by another cause");
        }
        failures.add(&stream("d"), "refused");
        assert!(failures.are_outage("refused") && !failures.are_outage("no answer in 7 s"));
        failures.add_cause("no answer in 5 s");
        assert!(failures.are_outage("no answer in 7 s"), "the same outage");
        failures.clear();
        assert!(!failures.are_outage("refused"));
    }
}
