//! The waits of an owner: for new events, for room in the queue of failed events, and for the end of a pause.
//!
//! None of these waits keeps the owner from its queue. For example, a subscriber that is paused at an undecodable event
//! still retries its deferred events, and an operator can still discard its dead letters.

use std::time::Duration;

use catga_core::{Offset, RecordedEvent};
use catga_host::BoxFuture;

use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::{Skip, Skippable, resting};
use crate::base::race::{race, unless, yield_now};
use crate::subscribers::cursors::cursor::ProcessedRange;

/// What has ended [`wait_for_work`].
enum Wakeup {
    /// The journal has applied a new effect.
    Effect,
    JournalClosed,
    /// The deadline has come, an operator has asked to retry at once, or the caller's own signal is ready.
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
    /// Meanwhile the owner handles requests and makes retries. That keeps the order, since the events in the queue
    /// precede the event that has caused the pause.
    pub(super) async fn serve_queue_during(
        &mut self,
        mut pause: BoxFuture<'_, bool>,
    ) -> Result<bool, StopReason> {
        self.recorder.flush().await?;
        let owner = self.owner;

        // The first wait ends at once, so that earlier requests are handled too.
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

            // A node with an outdated release must run no job, so it only waits for the end of the pause.
            if Box::pin(owner.commands.releases.confirm_release()).await.is_err() {
                break;
            }
            self.serve_queue().await?;
        }
        race(owner.stopped(), pause).await
    }

    /// Waits for something that may make room in the full queue: a retry, or an operator's request after `seen`.
    ///
    /// If no event is deferred or released, only an operator can make room. The subscriber then shows as paused, with
    /// the reason `why`.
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

    /// Waits for an effect after `seen`. The wait also ends when the cursor must be recorded, a retry is due, a task
    /// has ended, or a handover has arrived.
    pub(super) async fn wait_for_effects(&mut self, seen: Offset) -> Result<(), StopReason> {
        let owner @ Owner { subscription, work, .. } = self.owner;
        if self.next_released().is_some() {
            // Released events are waiting, so the owner only lets other tasks run.
            yield_now().await;
            return Ok(());
        }

        let retry_at = self.retries.next(&self.recorder).map(|retry| retry.due_at);
        let deadline = self.recorder.record_at.into_iter().chain(retry_at).min();

        // A resume cannot end the pause of a full queue. Its notification is still consumed here, since it would
        // otherwise end a later pause.
        let signal = unless(subscription.resumed.notified(), self.retries.finished());
        let signal = unless(self.handovers.changed(), signal);

        // A deferred event whose attempts do not count can fail forever, so an operator may skip it during the wait.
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
            let attempts = probe.attempts + 1;
            let next = self.recorder.progress.clone();
            Box::pin(self.recorder.dead_letter(&event, attempts, &probe.last_error, next)).await?;
        }

        match wakeup {
            Wakeup::Effect => Ok(()),
            Wakeup::JournalClosed => Err(StopReason::JournalClosed),
            Wakeup::Other => self.recorder.record_if_due().await,
        }
    }
}

/// Waits for the first of these: an effect after `seen`, a request to retry at once after `served_wakes`, the
/// `deadline`, and `signal`.
async fn wait_for_work(
    owner: &Owner,
    seen: Offset,
    served_wakes: Offset,
    deadline: Option<Duration>,
    signal: impl Future,
) -> Wakeup {
    let node = &owner.commands.node;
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
