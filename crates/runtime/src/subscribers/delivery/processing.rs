//! Processes an event whose turn has come: makes the first attempts at it, or *parks* it behind an earlier failed event
//! of its stream.
//!
//! All streams wait during the first attempts, for up to [`BLOCKING_TIME_MAX`]. An event that still fails is then set
//! aside in the subscriber's queue, as a *deferred* event if it will be retried and as a *dead letter* otherwise. From
//! there, [`later_attempts`](super::later_attempts) takes over.
//!
//! A parked event is *released* once the failed event before it has left the queue. It then gets its first attempts
//! here too. [`crate::subscribers`] has the table of all states of an event.

use std::mem;
use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{RecordedEvent, StreamName};

use super::outcome::{DeliveryOutcome, LastFailure, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::HELD;
use super::target::DeliveryError;
use crate::base::race::race;
use crate::base::work_error::WorkError;
use crate::command::commit::Writes;
use crate::retry::Next;
use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::dead_letters::retries::BLOCKING_TIME_MAX;

/// The error that operators see for an event that is deferred because its attempt continues in a task.
const STILL_RUNNING: &str = "an attempt has not returned yet, or keeps conflicting";

impl OwnershipEpoch<'_> {
    /// Processes `event`, which is the next one of its stream. Afterwards the range `passed` counts as processed.
    ///
    /// With a `concurrency`, the [window](super::window) may already have made the first attempts in a task, and left
    /// the last attempt's result in `Retries::from_window`. `window_failures` then counts the failed attempts before
    /// that last one.
    pub(super) async fn process(
        &mut self,
        event: &RecordedEvent,
        passed: ProcessedRange,
        mut window_failures: Option<u32>,
    ) -> Result<(), StopReason> {
        if self.recorder.progress.queue().blocks(&event.meta.stream) {
            self.release_overtaking_event(event);
            self.recorder.park(event, passed);
            return Ok(());
        }

        if Failpoint::CursorBeforeDelivery.is_active() {
            let next = self.recorder.progress.with(passed);
            self.recorder.record_with(Writes::default(), next).await?;
        }

        // The loop repeats only if the subscriber pauses at this event and an operator then resumes it.
        loop {
            let pause_reason = if self.owner.commands.node.supervisor.is_in_safe_mode() {
                Some(HELD.to_owned())
            } else {
                let next = self.recorder.progress.with(passed);
                self.deliver(event, next, window_failures.take()).await?
            };
            // Without a reason to pause, the event is delivered or set aside.
            let Some(pause_reason) = pause_reason else { return Ok(()) };

            let is_skipped = Box::pin(self.pause_at(event, passed, &pause_reason)).await?;
            if is_skipped {
                return Ok(());
            }
        }
    }

    /// Lets `event` go first, if its stream is blocked by a failed event that comes after `event` in the journal.
    ///
    /// This happens only if the subscriber replaces several earlier ones (`past_name`), each of which had its own
    /// cursor. For example, the subscriber for `paid` may have run ahead of the one for `placed`, and failed for that
    /// very reason. `paid` then becomes a parked event behind `placed`, and is attempted again after it.
    fn release_overtaking_event(&mut self, event: &RecordedEvent) {
        let stream = &event.meta.stream;
        let Recorder { progress, past, .. } = &mut self.recorder;
        if past.count() > 0
            && let Some(later) = progress.queue().failed_after(stream, EventPosition::of(event))
            && let Some(entry) = progress.queue_mut().blocking(stream)
        {
            self.retries.forget(later);
            entry.release();
        }
    }

    /// The next released events, if they may be delivered now. `None` while this node's jobs are held
    /// (`CATGA_HOLD_JOBS`).
    pub(super) fn next_released(&self) -> Option<(StreamName, ParkedRange)> {
        let is_held = self.owner.commands.node.supervisor.is_in_safe_mode();
        let recorder @ Recorder { progress, past, .. } = &self.recorder;
        let (stream, range) = progress.queue().next_released()?;
        if is_held {
            return None;
        }

        // An event that was parked under a past name may lie ahead of the cursor. Hold it back until the cursor has
        // passed it, so that it overtakes no earlier event of its stream. The exception is a full queue: the cursor
        // does not move then, so the event would wait forever.
        let waits_for_cursor =
            past.count() > 0 && progress.is_due(range.first) && recorder.full_reason().is_none();
        if waits_for_cursor { None } else { Some((stream, range)) }
    }

    /// Delivers released events in order. It stops after a page of them, so that they alternate with new events.
    pub(super) async fn deliver_released(&mut self) -> Result<(), StopReason> {
        for _ in 0..PAGE {
            let Some((stream, range)) = self.next_released() else { break };
            self.owner.check_active()?;

            // The queue can remove only single events. So split the first events off the range, and store each of them
            // separately.
            if !range.is_single() {
                let (found, rest) = Box::pin(range.split(&self.recorder, &stream)).await?;
                let singles = found.into_iter().map(ParkedRange::single);
                for range in rest.into_iter().chain(singles) {
                    let stream = stream.clone();
                    self.recorder.progress.change(QueueChange::Parked { stream, range });
                }
                self.recorder.record().await?;
            }

            let position = range.first;
            let next = self.recorder.progress.without(position);
            let Some(event) = position.read(self.owner.journal()).await? else {
                // The journal has forgotten the event, so there is nothing to deliver.
                self.recorder.advance(next);
                continue;
            };

            if let Some(decode_error) = Box::pin(self.deliver(&event, next.clone(), None)).await? {
                // A released event that cannot be decoded becomes a dead letter. Pausing, as for a new event, would
                // block the other streams.
                self.recorder.dead_letter(&event, 1, &decode_error, next).await?;
            }
            self.recorder.record_if_due().await?;
        }
        Ok(())
    }

    /// Makes the first attempts at `event`, and sets it aside if they fail. In both cases `next` becomes the progress.
    ///
    /// If the event cannot be decoded, this returns the text of that error and leaves the progress unchanged.
    async fn deliver(
        &mut self,
        event: &RecordedEvent,
        next: SubscriberProgress,
        window_failures: Option<u32>,
    ) -> Result<Option<String>, StopReason> {
        let owner @ Owner { subscription, commands, .. } = self.owner;
        let mut attempts = window_failures.unwrap_or(0);
        let mut was_postponed = false;
        let started = owner.host().now();

        // Each `break` sets the event aside, so that the other streams can continue.
        let failure = loop {
            match self.attempt(event, attempts + 1, &next).await? {
                DeliveryOutcome::Delivered => {
                    subscription.running();
                    return Ok(None);
                }
                DeliveryOutcome::Running => {
                    break LastFailure::transient(WorkError::plain(STILL_RUNNING));
                }
                DeliveryOutcome::Failed(DeliveryError::Unreadable(error)) => {
                    return Ok(Some(error.text));
                }
                DeliveryOutcome::Failed(DeliveryError::Postponed { error, wait, has_called }) => {
                    // Defer the event if it has already waited for an open circuit breaker, and has now made the
                    // breaker's trial call (the *probe*) without success. The event itself may be the cause, so let
                    // another event make the next probe.
                    if mem::replace(&mut was_postponed, true) && has_called {
                        self.retries.last_probe = Some(EventPosition::of(event));
                        break LastFailure::transient(error);
                    }

                    let postponed = subscription.postpone(attempts, &error.text, owner.sleep(wait));
                    let is_skipped = race(owner.stopped(), postponed).await?;
                    if is_skipped {
                        attempts += 1;
                        break LastFailure::permanent(error);
                    }
                }
                DeliveryOutcome::Failed(DeliveryError::Permanent(error)) => {
                    attempts += 1;
                    break LastFailure::permanent(error);
                }
                DeliveryOutcome::Failed(DeliveryError::Failed(error)) => {
                    subscription.retrying(event, attempts + 1, &error.text);
                    let wait = count_early_failure(owner, &error, &mut attempts, started);

                    // Waiting here keeps the events of all streams in journal order. Set the event aside at once if the
                    // window has already done that waiting, or if another event is deferred, since the order is then
                    // lost anyway.
                    let may_wait = window_failures.is_none()
                        && !next.queue().failed().any(|failed| failed.is_deferred);
                    match wait {
                        Some(wait) if may_wait => owner.sleep(wait).await?,
                        _ => break LastFailure::transient(error),
                    }
                }
            }
        };

        subscription.running();
        let mut failed = FailedEvent::new(event, attempts, &failure.error, owner.wall_time());
        if failure.is_transient {
            failed.attempts_left = subscription.attempts_max(&commands.node) - attempts;
            // With a policy of its own, the subscriber gives up after its last attempt even during an outage.
            failed.is_doubtful = subscription.retry.is_none();
            failed.is_deferred = failed.attempts_left > 0
                || (failed.is_doubtful && next.queue().withholds_dead_letters());
        }
        self.retries.schedule(&failed, owner);
        Box::pin(self.set_aside(event, failed, next)).await.map(|()| None)
    }
}

/// Counts a failure during the first attempts at an event by incrementing `attempts`, and returns how long to wait
/// before the next attempt.
///
/// Returns `None` if the event must be set aside instead: it has no attempt left, or the wait would end more than
/// [`BLOCKING_TIME_MAX`] after `started`, the time of the first attempt.
pub(super) fn count_early_failure(
    owner: &Owner,
    error: &WorkError,
    attempts: &mut u32,
    started: Duration,
) -> Option<Duration> {
    let wait = match owner.subscription.after_failure(&owner.commands.node, attempts, error.hints) {
        Next::Postponed(wait) => owner.work.failed(error).max(wait),
        Next::Retry(wait) => wait,
        Next::DeadLetter => return None,
    };
    let blocked_for = owner.host().now().saturating_sub(started).saturating_add(wait);
    (blocked_for <= BLOCKING_TIME_MAX).then_some(wait)
}
