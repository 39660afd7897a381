//! The waits of a subscriber's owner (the node that delivers its events): for new events, for room in the queue of
//! failed events, and for the end of a pause.
//!
//! The owner keeps serving its queue of failed events during all of these waits. For example, a subscriber that is
//! paused at an undecodable event still makes the retries that are due, and an operator can still discard its dead
//! letters.

use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{Offset, RecordedEvent};

use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::{Skip, Skippable, resting};
use crate::base::race::{race, unless, yield_now};
use crate::base::work_error::WorkError;
use crate::subscribers::cursors::cursor::ProcessedRange;
use crate::subscribers::dead_letters::queue::FailedEvent;

/// What has ended [`wait_for_work`].
enum Wakeup {
    /// The journal has applied a new effect.
    Effect,
    JournalClosed,
    /// The deadline has come, an operator has asked to retry at once, or the `signal` argument is ready.
    Other,
}

impl OwnershipEpoch<'_> {
    /// Pauses at `event` until an operator decides, and returns true if the operator skips it. A skipped event becomes
    /// a dead letter, and the range `passed` then counts as processed.
    pub(super) async fn pause_at(
        &mut self,
        event: &RecordedEvent,
        passed: ProcessedRange,
        error: &str,
    ) -> Result<bool, StopReason> {
        let Owner { subscription, work, .. } = self.owner;
        let pause = Box::pin(subscription.pause_at(work, event, error));
        let is_skipped = self.serve_queue_during(pause).await?;
        if is_skipped {
            let next = self.recorder.progress.with(passed);
            self.recorder.dead_letter(event, 1, error, next).await?;
        }
        Ok(is_skipped)
    }

    /// Awaits `pause` and returns its output, which is true if an operator has skipped an event.
    ///
    /// Meanwhile the owner handles operators' requests and retries failed events. That breaks no order, since the
    /// events in the queue precede the event that has caused the pause.
    pub(super) async fn serve_queue_during(
        &mut self,
        mut pause: BoxFuture<'_, bool>,
    ) -> Result<bool, StopReason> {
        self.recorder.flush().await?;
        let owner = self.owner;

        // Start at zero, so that the first wait ends at once and requests from before the pause are handled too.
        let mut seen = Offset::ZERO;
        while self.recorder.progress.queue().has_failed_events() {
            let retry_at = self.retries.next(&self.recorder).map(|retry| retry.due_at);
            let task_ended = self.retries.finished();
            let wakeup = wait_for_work(owner, seen, self.served_wakes, retry_at, task_ended);
            match race(owner.stopped(), race(&mut pause, wakeup)).await? {
                // The pause has ended first.
                Err(is_skipped) => return Ok(is_skipped),
                Ok(Wakeup::JournalClosed) => return Err(StopReason::JournalClosed),
                Ok(Wakeup::Effect | Wakeup::Other) => seen = owner.journal().applied().get(),
            }

            // A node whose release is too old for the journal must deliver nothing. It stops serving the queue, and
            // only waits for the end of the pause.
            if Box::pin(owner.commands.releases.confirm_release()).await.is_err() {
                break;
            }
            self.serve_queue().await?;
        }
        race(owner.stopped(), pause).await
    }

    /// Waits for something that may make room in the full queue: a retry, or an operator's request that is recorded
    /// after the offset `seen`.
    ///
    /// If the queue has only dead letters and events that wait behind them, only an operator can make room. The
    /// subscriber then shows as paused, with the reason `why`.
    pub(super) async fn wait_for_room(
        &mut self,
        why: String,
        seen: Offset,
    ) -> Result<(), StopReason> {
        self.recorder.flush().await?;

        let needs_operator = self.next_released().is_none()
            && self.recorder.progress.queue().failed().all(|event| !event.is_deferred);
        if needs_operator {
            self.owner.subscription.pause_once(why);
        }
        self.wait_for_effects(seen).await
    }

    /// Waits for an effect after `seen`. The wait also ends when the cursor must be recorded, a retry is due, or an
    /// attempt in a separate task has ended. It ends too when an operator hands another subscriber over to this one.
    pub(super) async fn wait_for_effects(&mut self, seen: Offset) -> Result<(), StopReason> {
        let owner @ Owner { subscription, work, .. } = self.owner;
        if self.next_released().is_some() {
            // Do not wait: some events are no longer blocked by a failed one, and are ready for delivery. Only let
            // other tasks run.
            yield_now().await;
            return Ok(());
        }

        let retry_at = self.retries.next(&self.recorder).map(|retry| retry.due_at);
        let deadline = self.recorder.record_at.into_iter().chain(retry_at).min();

        // Also wake up on `resumed`, which announces a skip or a resume. A resume changes nothing here, since it cannot
        // make room in a full queue. But its notification must be consumed, or it would end a later pause.
        let signal = unless(subscription.resumed.notified(), self.retries.finished());
        let signal = unless(self.handovers.changed(), signal);

        // Some failures use up no attempt, such as a circuit breaker's failed trial call, so their event could be
        // retried forever. During the wait, let an operator skip the last such event, which gives it up.
        let queue = self.recorder.progress.queue();
        let probe = self.retries.last_probe.and_then(|position| queue.get(position));
        let probe = probe.filter(|failed| failed.is_deferred);
        let skippable = probe.is_some().then(|| Skippable::new(&subscription.skip, Skip::Possible));

        let wakeup = wait_for_work(owner, seen, self.served_wakes, deadline, signal);
        let wakeup = race(owner.stopped(), resting(work, wakeup)).await?;

        let is_skipped = skippable.is_some_and(Skippable::end);
        if is_skipped
            && let Some(probe) = probe.cloned()
            && let Some(event) = Box::pin(probe.position.read(owner.journal())).await?
        {
            self.retries.forget(probe.position);
            let error = WorkError::plain(probe.last_error);
            let failed = FailedEvent::new(&event, probe.attempts + 1, &error, owner.wall_time());
            let next = self.recorder.progress.clone();
            Box::pin(self.set_aside(&event, failed, next)).await?;
        }

        match wakeup {
            Wakeup::Effect => Ok(()),
            Wakeup::JournalClosed => Err(StopReason::JournalClosed),
            Wakeup::Other => self.recorder.record_if_due().await,
        }
    }
}

/// Waits until one of these happens: the journal applies an effect after `seen`, an operator asks to retry at once
/// (`wakes` exceeds `served_wakes`), the `deadline` passes, or `signal` is ready.
async fn wait_for_work(
    owner: &Owner,
    seen: Offset,
    served_wakes: Offset,
    deadline: Option<Duration>,
    signal: impl Future,
) -> Wakeup {
    let node = &owner.commands.node;
    node.journal.note_reader();
    let signal = unless(owner.subscription.wakes.reach(served_wakes.next()), signal);
    let effect = unless(signal, node.journal.applied().reach(seen.next()));

    let reached = match deadline {
        Some(deadline) => node.deadlines.by(deadline, effect).await.ok().flatten(),
        None => effect.await,
    };
    match reached {
        Some(true) => Wakeup::Effect,
        Some(false) => Wakeup::JournalClosed,
        None => Wakeup::Other,
    }
}
