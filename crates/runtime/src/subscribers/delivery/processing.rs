//! Decides what becomes of an event: it is delivered, parked, deferred or a dead letter.

use std::time::Duration;

use catga_core::{RecordedEvent, StreamName};
use catga_journal::failpoints::Failpoint;

use super::outcome::{DeliveryOutcome, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::HELD;
use super::target::DeliveryError;
use crate::Pausable;
use crate::base::error_marks::{Marks, Outage};
use crate::base::race::race;
use crate::base::supervisor::BACKOFF;
use crate::command::commit::Writes;
use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::dead_letters::retries::IN_LINE;

const LOG_TARGET: &str = "catga_runtime::read::subscription::processing";

/// The delay between the attempts at a deferred event during an outage of the node.
const OUTAGE_INTERVAL: Duration = Duration::from_secs(5);
const STILL_RUNNING: &str = "an attempt has not returned yet, or keeps conflicting";

impl OwnershipEpoch<'_> {
    /// Processes the next event of its stream, which completes the range `passed`. `failures` attempts of the window
    /// have preceded the one whose result it has handed in.
    pub(super) async fn process(
        &mut self,
        event: &RecordedEvent,
        passed: ProcessedRange,
        mut failures: Option<u32>,
    ) -> Result<(), StopReason> {
        let stream = &event.meta.stream;
        let Recorder { progress, past, .. } = &mut self.recorder;
        if progress.queue().blocks(stream) {
            // Under a past name, a later event may have failed because it has overtaken this one.
            if past.count() > 0
                && let Some(later) = progress.queue().failed_after(stream, EventPosition::of(event))
                && let Some(entry) = progress.queue_mut().blocking(stream)
            {
                self.retries.forget(later);
                entry.release();
            }
            self.recorder.park(event, passed);
            return Ok(());
        }
        if Failpoint::CursorBeforeDelivery.is_active() {
            let next = self.recorder.progress.with(passed);
            self.recorder.record_with(Writes::default(), next).await?;
        }
        loop {
            let why = match self.owner.commands.node.supervisor.is_held() {
                true => Some(HELD.to_owned()),
                false => {
                    self.deliver(event, self.recorder.progress.with(passed), failures.take())
                        .await?
                }
            };
            let Some(why) = why else { return Ok(()) };
            if Box::pin(self.pause_at(event, passed, &why)).await? {
                return Ok(());
            }
        }
    }

    /// The next events that were parked behind a removed dead letter; none while jobs are held.
    pub(crate) fn next_released(&self) -> Option<(StreamName, ParkedRange)> {
        let is_held = self.owner.commands.node.supervisor.is_held();
        let recorder @ Recorder { progress, past, .. } = &self.recorder;
        // Those of a past name may be ahead of other events of their stream. A full queue stops the cursor, though.
        let is_early =
            |at| past.count() > 0 && progress.is_due(at) && recorder.full_reason().is_none();
        progress.queue().next_released().filter(|(_, range)| !is_held && !is_early(range.first))
    }

    /// Delivers released events in order. Only a page of them, so that they alternate with new events.
    pub(super) async fn deliver_released(&mut self) -> Result<(), StopReason> {
        for _ in 0..PAGE {
            let Some((stream, range)) = self.next_released() else { break };
            self.owner.check_active()?;
            if !range.is_single() {
                let (found, rest) = Box::pin(range.split(&self.recorder, &stream)).await?;
                for range in rest.into_iter().chain(found.into_iter().map(ParkedRange::single)) {
                    let stream = stream.clone();
                    self.recorder.progress.change(QueueChange::Parked { stream, range });
                }
                self.recorder.record().await?;
            }
            let position = range.first;
            let next = self.recorder.progress.without(position);
            let Some(event) = position.read(self.owner.journal()).await? else {
                self.recorder.advance(next);
                continue;
            };
            if let Some(why) = Box::pin(self.deliver(&event, next.clone(), None)).await? {
                // A pause would block the other streams.
                self.recorder.dead_letter(&event, (1, &why), next).await?;
            }
            self.recorder.record_if_due().await?;
        }
        Ok(())
    }

    /// Makes the first attempts at an event, and sets it aside if they fail. Either way `next` becomes the progress,
    /// unless this returns why the event cannot be decoded.
    async fn deliver(
        &mut self,
        event: &RecordedEvent,
        next: SubscriberProgress,
        failures: Option<u32>,
    ) -> Result<Option<String>, StopReason> {
        let owner @ Owner { subscription, commands, .. } = self.owner;
        let host = &commands.node.host;
        let attempts_max = commands.node.limits.delivery_attempts;
        let mut attempts = failures.unwrap_or(0);
        let mut was_postponed = false;
        let started = host.now();
        let (error, is_transient) = loop {
            match self.attempt(event, attempts + 1, &next).await? {
                DeliveryOutcome::Delivered => {
                    subscription.running();
                    return Ok(None);
                }
                DeliveryOutcome::Running => break (STILL_RUNNING.to_owned(), true),
                DeliveryOutcome::Failed(DeliveryError::Unreadable(why)) => return Ok(Some(why)),
                DeliveryOutcome::Failed(DeliveryError::Postponed { error, wait, has_called }) => {
                    // The event may be why its probe has failed, so another one makes the next.
                    if std::mem::replace(&mut was_postponed, true) && has_called {
                        self.retries.last_probe = Some(EventPosition::of(event));
                        break (error, true);
                    }
                    let postponed = subscription.postpone(attempts, &error, owner.sleep(wait));
                    if race(owner.stopped(), postponed).await? {
                        attempts += 1;
                        break (error, false);
                    }
                }
                DeliveryOutcome::Failed(DeliveryError::Permanent(error)) => {
                    attempts += 1;
                    break (error, false);
                }
                DeliveryOutcome::Failed(DeliveryError::Failed(error)) => {
                    subscription.retrying(event, attempts + 1, &error);
                    let wait = in_line_wait(owner, &error, &mut attempts, started);
                    // Once an event is deferred, waiting no longer keeps the order of the streams.
                    let may_wait =
                        failures.is_none() && !next.queue().failed().any(|it| it.is_deferred);
                    let Some(wait) = wait.filter(|_| may_wait) else { break (error, true) };
                    owner.sleep(wait).await?;
                }
            }
        };
        subscription.running();
        let mut failed = FailedEvent::new(event, attempts, &error, owner.wall_time());
        if is_transient {
            (failed.attempts_left, failed.is_doubtful) = (attempts_max - attempts, true);
            failed.is_deferred = failed.attempts_left > 0 || next.queue().withholds_dead_letters();
        }
        self.retries.schedule(&failed, commands);
        Box::pin(self.recorder.set_aside(event, failed, next)).await.map(|()| None)
    }

    /// Makes one attempt at an event in the queue, or takes the result of the attempt that has been running.
    pub(crate) async fn retry(&mut self, position: EventPosition) -> Result<(), StopReason> {
        let owner @ Owner { commands, .. } = self.owner;
        let Some(before) = self.recorder.progress.queue().get(position).cloned() else {
            return Ok(());
        };
        let without = self.recorder.progress.without(position);
        let Some(event) = position.read(self.owner.journal()).await? else {
            let mut failed = FailedEvent { attempts: before.attempts + 1, ..before };
            failed.last_error = "the event is not in the journal".to_owned();
            (failed.attempts_left, failed.is_deferred, failed.is_doubtful) = (0, false, false);
            self.recorder.progress.update(failed);
            return self.recorder.record().await;
        };
        let attempt = before.attempts.saturating_add(1);
        let failed_ms = before.at.as_millis();
        let waited = || {
            let name = owner.subscription.name;
            let now_ms = owner.host().wall_ms();
            let unpaused = commands.pauses.unpaused_for(Pausable::Subscriber, name, now_ms);
            Duration::from_millis(now_ms.saturating_sub(failed_ms)).min(unpaused)
        };
        let (error, is_transient) = match self.attempt(&event, attempt, &without).await? {
            DeliveryOutcome::Delivered => {
                self.retries.forget(position);
                // At once, so that the dead letter is no longer listed.
                return self.recorder.flush().await;
            }
            DeliveryOutcome::Running => return Ok(()),
            DeliveryOutcome::Failed(DeliveryError::Postponed { wait, has_called, .. }) => {
                if has_called {
                    self.retries.last_probe = Some(position);
                }
                self.retries.postpone(position, commands.node.host.now().saturating_add(wait));
                return Ok(());
            }
            DeliveryOutcome::Failed(DeliveryError::Failed(error))
                if Marks::of(&error).outage().is_some_and(|outage| {
                    outage == Outage::Unavailable || waited() < commands.node.limits.retry_period
                }) =>
            {
                self.retries.last_probe = Some(position);
                tracing::debug!(target: LOG_TARGET, subscriber = owner.subscription.name, %error, "delivery postponed");
                let wait = OUTAGE_INTERVAL.max(Marks::of(&error).wait);
                self.retries.postpone(position, commands.node.host.now().saturating_add(wait));
                return Ok(());
            }
            DeliveryOutcome::Failed(DeliveryError::Failed(error)) => (error, true),
            DeliveryOutcome::Failed(mut error) => (error.reason_mut().clone(), false),
        };
        let mut failed = FailedEvent::new(&event, attempt, &error, owner.wall_time());
        if is_transient {
            let is_withheld = before.is_doubtful
                && without.queue().withholds_dead_letters()
                && waited() < commands.node.limits.retry_period;
            failed.attempts_left = before.attempts_left.saturating_sub(1);
            failed.is_deferred = before.is_deferred && (failed.attempts_left > 0 || is_withheld);
            failed.is_doubtful = before.is_doubtful;
        }
        self.retries.schedule(&failed, commands);
        if is_transient && before.attempts_left == 0 && failed.is_deferred == before.is_deferred {
            // The probes of an outage are not recorded, so that its length adds nothing to the journal.
            return Ok(());
        }
        self.recorder.set_aside(&event, failed, self.recorder.progress.clone()).await
    }
}

/// Counts a failure among the first `attempts` at an event. Returns the wait before the next one, if one is left in time.
pub(super) fn in_line_wait(
    owner: &Owner,
    error: &str,
    attempts: &mut u32,
    started: Duration,
) -> Option<Duration> {
    let is_outage = Marks::of(error).outage().is_some();
    let wait = match is_outage {
        true => owner.work.failed(&error),
        false => BACKOFF.delay(*attempts, owner.host().random()),
    };
    let wait = wait.max(Marks::of(error).wait);
    *attempts += u32::from(!is_outage);
    let is_in_time = owner.host().now().saturating_sub(started) + wait <= IN_LINE;
    (is_in_time && *attempts < owner.commands.node.limits.delivery_attempts).then_some(wait)
}
