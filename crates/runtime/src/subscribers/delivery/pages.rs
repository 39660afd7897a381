//! Reads the new events of a cluster-wide subscriber from the journal, a page at a time, and delivers them in order.
//!
//! A subscriber with a `concurrency` reads its pages here too, but its [window](super::window) delivers them.

use catga_core::{Offset, RecordedEvent};
use catga_journal::{Filter, Page};
use futures_util::FutureExt;

use super::outcome::StopReason;
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::target::SubscriptionTarget;
use crate::subscribers::bridges::inbox::subscriber::dead_letter_failed_message;
use crate::subscribers::cursors::cursor::ProcessedRange;
use crate::subscribers::{PAGE, WINDOW};
use crate::views::projections::is_outage_of_reads;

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

        // The page ends where a range of processed events begins, so that the cursor can jump over that range.
        let end = self.recorder.progress.coverage.ahead.first().map(|range| range.after);
        let Some(page) = self.read_page(after, end, limit).await? else { return Ok(()) };

        // An outbox publishes the whole page at once. If it completes the page, no event is due in the loop below.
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
                // The queue could not take this event if it failed. The main loop waits for room.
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
    /// If the read fails, this waits until it is time to try again, and returns none. An outage is waited out with a
    /// backoff, and any other fault pauses the subscriber.
    pub(super) async fn read_page(
        &mut self,
        after: Offset,
        end: Option<Offset>,
        limit: usize,
    ) -> Result<Option<Page>, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;

        // Events of a type that only an earlier release took may still be owed to the subscriber. A filter cannot hold
        // their names, which are not static, so all events are read and then selected here.
        let current_names = Filter::Names(subscription.events);
        let has_former_names = self.recorder.names.owes_dropped_types_after(after);
        let filter = if has_former_names { &Filter::All } else { &current_names };

        let mut page = match commands.releases.page(owner.journal(), after, filter, limit).await {
            Ok(page) => page,
            Err(fault) if is_outage_of_reads(&fault) => {
                owner.sleep(work.failed(&fault)).await?;
                return Ok(None);
            }
            Err(fault) => {
                // This pause is at no event, so it never ends with a skip.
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

        // Compacted events have lost their names, but they cannot have been for this subscriber: its cursor in the
        // journal keeps its events from being forgotten. That cursor may only lag behind events that it does not take.
        let may_be_own = async { false };
        let wants =
            |event: &RecordedEvent| current_names.wants(&event.name) && self.recorder.is_due(event);
        let range = (after, page.upto);
        self.miss_check.subscribed_page(&commands.node, range, &wants, may_be_own).await;
        Ok(Some(page))
    }
}
