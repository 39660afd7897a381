//! Processes an event whose turn has come: makes the first attempts at it, or *parks* it behind an earlier failed event
//! of its stream.
//!
//! All streams wait during the first attempts, for up to [`BLOCKING_TIME_MAX`]. An event that still fails is then set
//! aside in the subscriber's queue, as a *deferred* event if it will be retried and as a *dead letter* otherwise.
//!
//! A parked event is *released* once the failed event before it has left the queue. It then gets its first attempts
//! here too. [`crate::subscribers`] has the table of all states of an event.
//!
//! # Later attempts
//!
//! A deferred event is retried automatically, and a dead letter normally waits for an operator.
//! [`Retries`](crate::subscribers::dead_letters::retries::Retries) says when an event is due.
//!
//! | result of the attempt                   | what becomes of the event                                |
//! |-----------------------------------------|----------------------------------------------------------|
//! | success                                 | it leaves the queue, which releases the events behind it |
//! | none yet: the attempt goes on in a task | nothing, until the task has ended                        |
//! | postponed, or an outage of the node     | it waits, and the attempt does not count                 |
//! | a transient error                       | it uses up an attempt; the last one makes a dead letter  |
//! | any other error                         | it is a dead letter at once                              |
//!
//! # One attempt
//!
//! An attempt runs the subscriber. The writes that it has staged in its `Tx` and the new cursor are one effect, so the
//! writes for an event are never recorded twice. If the effect conflicts with a command, the subscriber runs again. All
//! these runs count as one attempt.
//!
//! # Follow-ups
//!
//! With the option `or_else`, a job takes the place of the dead letter. The job and the subscriber's progress are one
//! effect, so the job is enqueued exactly once.
//!
//! | the follow-up                                                | what becomes of the event            |
//! |--------------------------------------------------------------|--------------------------------------|
//! | is enqueued                                                  | it is done, and releases its stream  |
//! | must wait, such as for room in `limits.sends`                | it is deferred, and attempted again  |
//! | panics, or is refused, such as for its size or its handler   | it is a dead letter with both errors |

use std::mem;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Condition, Context, Delivery, Event, FaultKind, Offset, RecordedEvent, StreamName,
    SubscriberError, Tx,
};

use super::outcome::{DeliveryOutcome, LastFailure, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::HELD;
use super::run::{Rerun, Staged, handle_with_tx, permanent};
use super::target::{DeliveryError, DeliveryTarget, SubscriptionTarget};
use crate::Pausable;
use crate::base::attempt_failure::FailureKind;
use crate::base::error_texts::shortened;
use crate::base::race::race;
use crate::base::retry_hints::RetryHints;
use crate::base::work_error::WorkError;
use crate::command::commit::Writes;
use crate::command::read_models::{CONTENTION_REMEDY, Contest, Guards, Turn};
use crate::retry::{Next, OUTAGE_WAIT, Policy, Tally, decide};
use crate::subscribers::PAGE;
use crate::subscribers::bridges::inbox::subscriber::retry_failed_message;
use crate::subscribers::cursors::cursor::{EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::parked::ParkedRange;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::dead_letters::retries::BLOCKING_TIME_MAX;
use crate::subscribers::renames::awaited_events::check_taken;

/// The error that operators see for an event that is deferred because its attempt continues in a task.
const STILL_RUNNING: &str = "an attempt has not returned yet, or keeps conflicting";

/// The delay before the next attempt at an event whose follow-up must wait.
const WAIT: Duration = Duration::from_secs(30);

/// The option `or_else` of one method. It runs as a subscriber with a `Tx` does, and so passes the same checks.
pub(super) struct FollowUp<E> {
    pub(super) subscriber: &'static str,
    pub(super) send: fn(&E, &mut Tx),
}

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

    /// Makes one attempt at the failed event at `position`. If an attempt has been running in a task, takes its result
    /// instead.
    pub(super) async fn retry(&mut self, position: EventPosition) -> Result<(), StopReason> {
        let owner = self.owner;
        let Some(before) = self.recorder.progress.queue().get(position).cloned() else {
            return Ok(());
        };
        let if_delivered = self.recorder.progress.without(position);
        let Some(event) = position.read(owner.journal()).await? else {
            self.recorder.progress.update(give_up_forgotten(before));
            return self.recorder.record().await;
        };

        let attempt = before.attempts.saturating_add(1);
        let (kind, error) = match self.attempt(&event, attempt, &if_delivered).await? {
            DeliveryOutcome::Delivered => {
                self.retries.forget(position);
                // The success is recorded at once, so that operators no longer see the dead letter.
                return self.recorder.flush().await;
            }
            DeliveryOutcome::Running => return Ok(()),
            DeliveryOutcome::Failed(DeliveryError::Postponed { wait, has_called, .. }) => {
                if has_called {
                    self.retries.last_probe = Some(position);
                }
                self.retries.postpone(position, owner.host().now().saturating_add(wait));
                return Ok(());
            }
            DeliveryOutcome::Failed(DeliveryError::Failed(error)) => {
                (FailureKind::Transient, error)
            }
            DeliveryOutcome::Failed(
                DeliveryError::Permanent(error) | DeliveryError::Unreadable(error),
            ) => (FailureKind::Permanent, error),
        };

        let (policy, mut tally) = retries_of(&before, owner);
        let now = Duration::from_millis(owner.host().wall_ms());
        let is_overdue = tally.since.is_some_and(|since| policy.is_overdue(since, now));
        let next = decide(&policy, &mut tally, kind, error.hints, now, owner.host().random());
        if let Next::Postponed(wait) = next {
            self.retries.last_probe = Some(position);
            tracing::debug!(subscriber = owner.subscription.name, %error, "delivery postponed");
            self.retries
                .postpone(position, owner.host().now().saturating_add(wait.max(OUTAGE_WAIT)));
            return Ok(());
        }

        let is_transient = kind == FailureKind::Transient;
        let mut failed = FailedEvent::new(&event, attempt, &error, owner.wall_time());
        if is_transient {
            // A *doubtful* event may have failed only because a called system is down. If that outage has already made
            // enough dead letters to alert operators, keep the event deferred even after its last attempt.
            let stays_deferred =
                before.is_doubtful && if_delivered.queue().withholds_dead_letters() && !is_overdue;
            failed.attempts_left = before.attempts_left.saturating_sub(1);
            failed.is_deferred = before.is_deferred && (next != Next::DeadLetter || stays_deferred);
            failed.is_doubtful = before.is_doubtful;
        }
        self.retries.schedule(&failed, owner);

        // An event with no attempts left is attempted only to see whether an outage is over. Do not record such a
        // failure, or a long outage would keep adding to the journal. The exception is a failure that turns a deferred
        // event into a dead letter.
        let was_outage_probe = is_transient && before.attempts_left == 0;
        if was_outage_probe && failed.is_deferred == before.is_deferred {
            return Ok(());
        }
        let next = self.recorder.progress.clone();
        self.set_aside(&event, failed, next).await
    }

    /// Makes attempt number `attempt` at `event`, counted from 1. If it succeeds, `next` becomes the subscriber's
    /// progress (its cursor and its queue of failed events).
    pub(super) async fn attempt(
        &mut self,
        event: &RecordedEvent,
        attempt: u32,
        next: &SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;
        if let Err(error) = check_taken(subscription, event) {
            return Ok(DeliveryOutcome::Failed(error));
        }

        // A bridge has no subscriber to run: an outbox publishes the event, and an inbox retries the failed message
        // that the event records.
        let recorder = &mut self.recorder;
        if let Some(publishing) = &mut self.publishing {
            return Box::pin(publishing.publish_one(recorder, event, next.clone())).await;
        }
        if let SubscriptionTarget::Inbox(inbox) = &subscription.target {
            return Box::pin(retry_failed_message(recorder, inbox, event, next.clone())).await;
        }

        let mut rerun = Rerun::default();
        let was_outage = recorder.progress.queue().is_outage();
        // While the subscriber runs again after a conflict, the events of other streams wait. So after a time limit,
        // the reruns move to a separate task. For a first attempt, the clock starts at its first conflict. For a retry
        // it starts now, since this event has blocked the other streams before.
        let retry_began = (attempt > 1).then(|| owner.host().now());

        // Each round is one run of the subscriber. Only a conflict leads to another round, and `break` is a success.
        loop {
            let staged = match self.retries.run(owner, event, attempt, rerun).await? {
                None => return Ok(DeliveryOutcome::Running),
                Some(Err(error)) => return failed_unless_draining(owner, error),
                Some(Ok(staged)) => staged,
            };

            // This success shows that the systems which the subscriber calls are up. If they seemed to be down, each
            // event that failed meanwhile gets a full set of attempts again.
            let new_attempts =
                if was_outage { subscription.attempts_max(&commands.node) } else { 0 };
            let mut next = next.clone();
            next.end_doubts(new_attempts);

            let Some(Staged { writes, tenant, cause, has_tags, guards, rerun: earlier }) = staged
            else {
                // Nothing is staged, so the cursor can be recorded later.
                recorder.advance(next);
                break;
            };

            let contest =
                guards.as_deref().and_then(|guards| contest_of(guards, &writes.conditions));
            let own_shield = earlier.turn.as_deref().map(Turn::shield);
            if let Some(delay) =
                commands.committer.shields.wait(&writes.events, own_shield, Duration::MAX)
            {
                delay.await;
            }

            // Never date the effect before the event that caused it. The event may come from a node whose clock is
            // ahead.
            let at = owner.wall_time().max(event.meta.at);
            let mut context = event.meta.context();
            context.tenant = tenant;
            let conflict = match recorder.commit(writes, at, &context, cause, next).await {
                Ok(None) => break,
                Ok(Some(conflict)) => conflict,
                Err(StopReason::Failed(fault)) if fault.kind() == FaultKind::TooLarge => {
                    return failed_unless_draining(owner, DeliveryError::Permanent(fault.into()));
                }
                Err(reason) => return Err(reason),
            };
            let may_have_lagged =
                has_tags || guards.as_ref().is_some_and(|guards| guards.read_upto < conflict);
            match plan_rerun(owner, earlier, conflict, may_have_lagged, retry_began) {
                Ok(planned) => rerun = Rerun { had_tags: has_tags, guards, contest, ..planned },
                Err(error) => return failed_unless_draining(owner, error),
            }
        }

        if was_outage {
            self.end_outage();
        }
        work.advanced();
        Ok(DeliveryOutcome::Delivered)
    }

    /// Retries the events that have failed during an outage, since a delivery has succeeded again.
    fn end_outage(&mut self) {
        tracing::info!(
            subscriber = self.owner.subscription.name,
            "the outage is over: retrying its events"
        );
        self.retries.hasten_all();
    }

    /// Records that `event` has failed, together with the progress `next`. If that was its last attempt and its method
    /// has a follow-up, the event leaves no dead letter.
    pub(super) async fn set_aside(
        &mut self,
        event: &RecordedEvent,
        mut failed: FailedEvent,
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let owner = self.owner;
        // An event that is a dead letter already belongs to the operators.
        if next.queue().makes_dead_letter(&failed)
            && let Some(follow_up) = owner.subscription.follow_up_of(event)
        {
            let (error, must_wait) = match Box::pin(stage(owner, follow_up, event, &failed)).await {
                Ok(staged) => return Box::pin(self.follow_up(event, &failed, staged, next)).await,
                Err(DeliveryError::Postponed { error, .. }) => (error, true),
                Err(DeliveryError::Failed(error)) => {
                    let is_outage = error.hints.outage().is_some();
                    (error, is_outage)
                }
                Err(DeliveryError::Permanent(error) | DeliveryError::Unreadable(error)) => {
                    (error, false)
                }
            };
            owner.check_not_draining()?;

            let texts = &owner.commands.node.error_texts;
            let both = format!("{}; its `or_else` has failed too: {error}", failed.last_error);
            let watch = texts.watch_since(event.meta.position.offset);
            failed.last_error = shortened(&texts.clean(watch, both));
            if must_wait {
                failed.is_deferred = true;
                self.retries.postpone(failed.position, owner.host().now().saturating_add(WAIT));
            }
        }
        self.recorder.set_aside(event, failed, next).await
    }

    /// Commits the `staged` follow-up of `event`, and takes the event out of the queue.
    async fn follow_up(
        &mut self,
        event: &RecordedEvent,
        failed: &FailedEvent,
        Staged { writes, tenant, cause, .. }: Staged,
        mut next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let owner = self.owner;
        if next.queue().get(failed.position).is_some() {
            next.change(QueueChange::Removed(failed.position));
        }
        let mut context = event.meta.context();
        context.tenant = tenant;
        let at = owner.wall_time().max(event.meta.at);
        if self.recorder.commit(writes, at, &context, cause, next).await?.is_some() {
            return Err(StopReason::Fenced);
        }
        self.retries.forget(failed.position);
        owner.work.advanced();

        let subscriber = owner.subscription.name;
        let position = event.meta.position;
        let attempts = failed.attempts;
        let error = &*failed.last_error;
        let correlation_id = event.meta.correlation.as_deref();
        tracing::warn!(subscriber, %position, attempts, error, correlation_id, "delivery gave up: its follow-up is enqueued");
        Ok(())
    }
}

impl<E: Event> DeliveryTarget for FollowUp<E> {
    fn records(&self) -> bool {
        true
    }

    fn is_follow_up(&self) -> bool {
        true
    }

    fn name(&self) -> &'static str {
        self.subscriber
    }

    fn takes(&self, event: &RecordedEvent) -> bool {
        event.is::<E>()
    }

    fn call<'a>(
        &'a self,
        event: &RecordedEvent,
        _delivery: &'a Delivery,
        _context: &'a Context,
        tx: Option<&'a mut Tx>,
    ) -> Result<BoxFuture<'a, Result<(), SubscriberError>>, DeliveryError> {
        let event = event
            .decode::<E>()
            .map_err(|error| DeliveryError::Unreadable(WorkError::plain(error.to_string())))?;
        if let Some(tx) = tx {
            (self.send)(&event, tx);
        }
        Ok(Box::pin(async { Ok(()) }))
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

/// Turns a failed event that the journal no longer has into a dead letter without further attempts.
fn give_up_forgotten(before: FailedEvent) -> FailedEvent {
    FailedEvent {
        attempts: before.attempts + 1,
        last_error: "the event is not in the journal".to_owned(),
        hints: RetryHints::default(),
        attempts_left: 0,
        is_deferred: false,
        is_doubtful: false,
        ..before
    }
}

/// The policy and the tally of `event`, on the wall clock. Its period begins at its last recorded failure.
fn retries_of(event: &FailedEvent, owner: &Owner) -> (Policy, Tally) {
    let Owner { subscription, commands, .. } = owner;
    let now_ms = owner.host().wall_ms();
    let unpaused_for =
        commands.pauses.unpaused_for(Pausable::Subscriber, subscription.name, now_ms);
    let mut policy = subscription.retry_policy(&commands.node).after_pause(unpaused_for);
    // The event keeps its attempts left, even if this release allows fewer.
    policy.attempts_max = policy.attempts_max.max(event.attempts_left);
    let attempts = policy.attempts_max - event.attempts_left;
    (policy, Tally { attempts, since: Some(Duration::from_millis(event.at.as_millis())) })
}

/// Reports `error` as the outcome of the attempt. During a shutdown or an operator's pause, this returns `Draining`
/// instead: stopping may have caused the error, so the attempt must not count.
fn failed_unless_draining(
    owner: &Owner,
    error: DeliveryError,
) -> Result<DeliveryOutcome, StopReason> {
    owner.check_not_draining()?;
    Ok(DeliveryOutcome::Failed(error))
}

/// What a run with these `guards` and `conditions` needs for a turn after a conflict; `None` if it has no guard.
fn contest_of(guards: &Guards, conditions: &[Condition]) -> Option<Box<Contest>> {
    if guards.added.is_empty() {
        return None;
    }
    // The guards on views come last, and fail most often.
    Some(Box::new(Contest { conditions: conditions.to_vec(), failed: guards.added.end - 1 }))
}

/// Decides whether the subscriber runs again, after its writes have conflicted with the effect at `conflict`. `earlier`
/// describes the attempt's previous conflicts. `may_have_lagged` is true if the run may have read a view without that
/// effect.
///
/// # Errors
/// If another run would conflict in the same way, or if the attempt has used up `limits.reruns`.
fn plan_rerun(
    owner: &Owner,
    earlier: Rerun,
    conflict: Offset,
    may_have_lagged: bool,
    retry_began: Option<Duration>,
) -> Result<Rerun, DeliveryError> {
    // The same effect has caused two conflicts in a row, although this run could see that effect. So the cause is not
    // stale data: the subscriber tries to create a stream that already exists.
    if earlier.last_conflict == Some(conflict) && !may_have_lagged {
        return Err(permanent(format!(
            "it emits to a stream that exists since offset {conflict}; load it and decide, or record \
             an event that continues it"
        )));
    }

    let runs = earlier.conflicts + 1;
    if earlier.conflicts >= owner.commands.node.limits.reruns {
        let mut why = format!("it conflicted with other commands {runs} times in a row");
        if earlier.guards.is_some() {
            why = format!("{why}. {CONTENTION_REMEDY}");
        }
        return Err(DeliveryError::Failed(WorkError::plain(why)));
    }

    let blocking_since = earlier.blocking_since.or(retry_began);
    Ok(Rerun {
        conflicts: runs,
        last_conflict: Some(conflict),
        blocking_since: blocking_since.or_else(|| Some(owner.host().now())),
        ..earlier
    })
}

/// Makes the follow-up of `event`, and returns the writes that enqueue it.
async fn stage(
    owner: &Owner,
    follow_up: &dyn DeliveryTarget,
    event: &RecordedEvent,
    failed: &FailedEvent,
) -> Result<Staged, DeliveryError> {
    let event = owner.commands.streams.tenants.with_owner(event).await?;
    let staged =
        handle_with_tx(owner, follow_up, &event, failed.attempts, Rerun::default()).await?;
    staged.ok_or_else(|| permanent("it has sent no command"))
}
