//! Reads the new events of a cluster-wide subscriber from the journal, a page at a time, and delivers them in order.
//!
//! A subscriber with a `concurrency` reads its pages here too, but its [window](super::window) delivers them.

use catga_journal::{Filter, Page};
use catga_vocabulary::{Offset, RecordedEvent};
use futures_util::FutureExt;

use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::target::SubscriptionTarget;
use crate::read_models::projections::is_outage_of_reads;
use crate::subscribers::bridges::inbox::subscriber::dead_letter_failed_message;
use crate::subscribers::cursors::cursor::ProcessedRange;
use crate::subscribers::{PAGE, WINDOW};

impl OwnershipEpoch<'_> {
    /// Delivers the page of events after the cursor, or waits if there are none.
    ///
    /// It may return before the end of the page. The main loop then calls it again, and it reads on from the cursor.
    pub(super) async fn deliver_page(&mut self) -> Result<(), StopReason> {
        let owner = self.owner;
        let after = self.recorder.progress.cursor.upto;

        let mut limit = PAGE;
        if let Some(publishing) = &mut self.publishing {
            let is_connected = Box::pin(publishing.connect_early()).await?;
            if !is_connected {
                return Ok(());
            }
            limit = WINDOW;
        }
        if owner.journal().applied().get() <= after {
            return self.wait_for_effects(after).await;
        }

        // Some ranges of events ahead of the cursor may be processed already, as after a handover. End the page where
        // the first such range begins, so that the cursor can jump over it.
        let end = self.recorder.progress.coverage.ahead.first().map(|range| range.after);
        let Some(page) = self.read_page(after, end, limit).await? else { return Ok(()) };

        // An outbox publishes the whole page at once. If that succeeds, the loop below skips every event, and only the
        // final `reach` is left to do.
        if let Some(publishing) = &mut self.publishing {
            let is_complete =
                Box::pin(publishing.publish_page(&mut self.recorder, &page.events)).await?;
            if !is_complete {
                if let Some((event, error)) = publishing.unreadable.take() {
                    let passed = ProcessedRange::through(&event);
                    Box::pin(self.pause_at(&event, passed, &error)).await?;
                }
                return Ok(());
            }
        }

        for event in &page.events {
            if !self.recorder.is_due(event) {
                continue;
            }
            owner.check_active()?;
            if self.recorder.full_reason().is_some() {
                // Stop while the queue of retries and dead letters is full: if this event failed, it would not fit. The
                // main loop waits for room.
                return Ok(());
            }

            match &owner.subscription.target {
                SubscriptionTarget::Inbox(inbox) => {
                    Box::pin(dead_letter_failed_message(&mut self.recorder, inbox, event)).await?
                }
                _ => self.process(event, ProcessedRange::through(event), None).await?,
            }
            self.recorder.record_if_due().await?;
        }
        self.recorder.reach(page.upto).await
    }

    /// Reads a page of the subscriber's events after the offset `after`, and no further than the offset `end`.
    ///
    /// If the read fails, this waits until it is time to try again, and returns `None`. After a temporary fault it
    /// waits for a backoff. Any other fault pauses the subscriber until an operator resumes it.
    pub(super) async fn read_page(
        &mut self,
        after: Offset,
        end: Option<Offset>,
        limit: usize,
    ) -> Result<Option<Page>, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;

        // If the subscriber has dropped an event type in this release, the earlier events of that type must still be
        // processed. The name of that type is read from the journal, but `Filter::Names` needs `'static` names. So in
        // that case read all events, and filter them below.
        let current_names = Filter::Names(subscription.events);
        let has_former_names = self.recorder.names.owes_dropped_types_after(after);

        let mut page = match subscription.read_page(commands, after, has_former_names, limit).await
        {
            Ok(page) => page,
            Err(fault) if is_outage_of_reads(&fault) => {
                owner.sleep(work.failed(&fault)).await?;
                return Ok(None);
            }
            Err(fault) => {
                // There is no event to skip in this pause, so its result ("was the event skipped?") is `false`.
                let pause = subscription.pause(work, fault.to_string()).map(|()| false);
                Box::pin(self.serve_queue_during(Box::pin(pause))).await?;
                return Ok(None);
            }
        };

        if has_former_names {
            page.events.retain(|event| self.recorder.takes(event));
        }
        if let Some(end) = end {
            page.upto = page.upto.min(end);
            page.events.retain(|event| event.meta.position.offset <= end);
        }

        // Pause if the journal has forgotten events in this range that the subscriber should have got. A compaction
        // removes the names of forgotten events, so `may_be_own` says whether those may have been for this subscriber.
        // Here they cannot: the journal keeps a subscriber's events until its recorded cursor has passed them.
        let may_be_own = async { false };
        let wants =
            |event: &RecordedEvent| current_names.wants(&event.name) && self.recorder.is_due(event);
        let range = (after, page.upto);
        let missed =
            self.miss_check.subscribed_page(&commands.node, range, &wants, may_be_own).await;
        if let Some(why) = missed {
            let pause = subscription.pause(work, why).map(|()| false);
            Box::pin(self.serve_queue_during(Box::pin(pause))).await?;
            return Ok(None);
        }
        Ok(Some(page))
    }
}
