//! An inbox as a subscriber. Its intake records each message that it cannot run as an event, in one effect with the
//! offset or the key of the message. The subscriber makes that event a dead letter, and runs the message again on
//! request.

use std::sync::Arc;

use catga_core::{Fault, NO_CONTEXT, Offset, RecordedEvent};
use catga_journal::{Journal, Watermark};
use futures_util::future::join;

use super::SIGNALLED;
use super::cursor::EventPosition;
use super::outcome::{DeliveryOutcome, StopReason};
use super::ownership_epoch::OwnershipEpoch;
use super::progress::{SubscriberProgress, read_progress};
use crate::SubscriberState;
use crate::base::race::unless;
use crate::command::commit::Writes;
use crate::read::bridge::{FailedMessage, InboxTarget, Intake, MessageEffect};

impl OwnershipEpoch<'_> {
    /// Runs the epoch, and consumes messages until it ends.
    pub(super) async fn run_with_intake(
        &mut self,
        target: &InboxTarget,
        now: Offset,
    ) -> StopReason {
        let (subscription, released) = (self.subscription, &Watermark::default());
        let intake = async {
            let started = async {
                // Otherwise the cursor could begin after a failed message.
                subscription.cursor_recorded.reach(SIGNALLED).await;
                target.handlers.wait().await
            };
            let Some(handlers) = unless(released.reach(SIGNALLED), started).await else { return };
            let is_paused =
                &|| matches!(subscription.status.lock().state, SubscriberState::Paused { .. });
            Box::pin(Intake { target, handlers, released, is_paused }.run()).await;
        };
        let epoch = async {
            let reason = self.run(now).await;
            released.advance(SIGNALLED);
            reason
        };
        join(epoch, intake).await.0
    }

    /// Makes the event a dead letter if it is a failed message of this inbox.
    pub(super) async fn dead_letter_failed_message(
        &mut self,
        target: &InboxTarget,
        event: &RecordedEvent,
    ) -> Result<(), StopReason> {
        let next = self.progress.after(EventPosition::of(event));
        if event.meta.stream != target.inbox.stream() {
            self.advance(next);
            return Ok(());
        }
        let failed = FailedMessage::of(event).map(|failed| (failed.attempts, failed.error));
        let (attempts, error) = failed.unwrap_or_else(|error| (1, error));
        self.dead_letter(event, attempts, &error, next).await
    }

    /// Makes one attempt at a failed message, in one effect with `next`.
    pub(super) async fn retry_failed_message(
        &mut self,
        target: &InboxTarget,
        event: &RecordedEvent,
        tried: u32,
        next: &SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let failed =
            |error| Ok(DeliveryOutcome::Failed { attempts: tried.saturating_add(1), error });
        let (inbox, committer, meta) = (&target.inbox, self.committer, &event.meta);
        let mut writes = Writes { records: next.writes(&self.keys), ..Writes::default() };
        writes.require(self.keys.cursor.clone(), self.fence);
        let message = match FailedMessage::of(event) {
            // An earlier release has kept it without these attributes.
            Ok(FailedMessage { message: Some(it), .. }) => {
                it.with_attributes_of_other_bindings().unwrap_or(it)
            }
            Ok(FailedMessage { partition: Some(notice), .. }) => {
                writes.append(notice.retry_writes(inbox, meta.position.offset));
                let committed = committer.commit_writes(writes, &NO_CONTEXT).await;
                let Some(offset) = committed.map_err(StopReason::Failed)? else {
                    return failed(
                        "the inbox has read on in the partition; discard this".to_owned(),
                    );
                };
                self.adopt(offset, next.clone());
                return Ok(DeliveryOutcome::Delivered);
            }
            Ok(FailedMessage { error, .. }) => {
                return failed(format!("the message was too large to keep; discard it: {error}"));
            }
            Err(error) => return Ok(DeliveryOutcome::Unreadable(error)),
        };
        let handlers: &Arc<_> = self.unless_stopped(target.handlers.wait()).await?;
        let context = &inbox.context_of(&message);
        let origin = &format!("{}/{}/{}", meta.stream, meta.version, meta.at);
        let run = async {
            let Some(command) = inbox.command_of(&message)? else { return Ok(None) };
            let effect = MessageEffect { handlers, context, origin, key: None, writes };
            effect.run(&command).await.map(Some).map_err(|error| error.to_string())
        };
        let attempt = self.work.attempt(origin, committer.limits.attempt_timeout, Box::pin(run));
        // If the outcome is unknown, either this effect or the next one of the epoch conflicts.
        match self.unless_stopped(attempt).await?.unwrap_or_else(|why| Err(why.to_string())) {
            Ok(Some(offset)) => self.adopt(offset, next.clone()),
            Ok(None) => self.advance(next.clone()),
            Err(error) => return failed(error),
        }
        Ok(DeliveryOutcome::Delivered)
    }
}

/// True once the dead letter of the failed message at `offset` is retried or discarded.
pub(crate) async fn is_settled(
    journal: &dyn Journal,
    inbox: &str,
    offset: Offset,
) -> Result<bool, Fault> {
    let position = EventPosition { offset, index: 0 };
    Ok(read_progress(journal, inbox).await?.is_some_and(|(_, progress)| {
        progress.cursor.is_past(position) && progress.queue().get(position).is_none()
    }))
}
