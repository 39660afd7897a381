//! Decides what becomes of the event after the cursor.

use catga_core::RecordedEvent;
use catga_journal::failpoints::Failpoint;

use super::cursor::EventPosition;
use super::outage::Recovery;
use super::outcome::{DeliveryOutcome, StopReason};
use super::ownership_epoch::OwnershipEpoch;
use super::pause::HELD;

impl OwnershipEpoch<'_> {
    /// Parks the event after the cursor, delivers it, defers it or makes it a dead letter.
    pub(super) async fn process(&mut self, event: &RecordedEvent) -> Result<(), StopReason> {
        let (position, stream) = (EventPosition::of(event), &event.meta.stream);
        if self.progress.queue().blocks(stream) {
            let mut next = self.progress.after(position);
            next.queue_mut().park(stream, position);
            self.advance(next);
            return Ok(());
        }
        while self.committer.supervisor.is_held() {
            if Box::pin(self.pause_at(event, HELD.to_owned())).await? {
                return Ok(());
            }
        }
        if Failpoint::CursorBeforeDelivery.is_active() {
            self.progress = self.progress.after(position);
            self.record().await?;
        }
        let (attempts, error, is_transient) = loop {
            let next = self.progress.after(position);
            let attempts_max = self.committer.limits.delivery_attempts;
            let (attempts, left, error) = match self.deliver(event, 0, &next, attempts_max).await? {
                DeliveryOutcome::Delivered => return self.end_failures().await,
                DeliveryOutcome::Unreadable(error) => {
                    if Box::pin(self.pause_at(event, error)).await? {
                        return Ok(());
                    }
                    continue;
                }
                DeliveryOutcome::Permanent { attempts, error } => {
                    break ((attempts, 0), error, false);
                }
                DeliveryOutcome::Failed { attempts, error } => (attempts, 0, error),
                DeliveryOutcome::Deferred { attempts, attempts_left, error } => {
                    (attempts, attempts_left, error)
                }
            };
            if !self.failures.are_outage(&error) {
                break ((attempts, left), error, true);
            }
            match Box::pin(self.wait_for_recovery(event, attempts, &error)).await? {
                Recovery::Delivered => return Ok(()),
                Recovery::Deliver => {}
                Recovery::DeadLetter { attempts, error } => break ((attempts, 0), error, true),
            }
        };
        self.set_aside(event, attempts, &error, self.progress.after(position)).await?;
        self.failures.set_transient(is_transient);
        Ok(())
    }

    /// Pauses at the event after the cursor. True if an operator has skipped it, which makes it a dead letter.
    pub(super) async fn pause_at(
        &mut self,
        event: &RecordedEvent,
        error: String,
    ) -> Result<bool, StopReason> {
        if self.unrecorded > 0 {
            self.record().await?;
        }
        let paused = self.subscription.pause_at(&self.work, event, &error);
        let is_skipped = self.unless_stopped(paused).await?;
        if is_skipped {
            let next = self.progress.after(EventPosition::of(event));
            self.dead_letter(event, 1, &error, next).await?;
        }
        Ok(is_skipped)
    }
}
