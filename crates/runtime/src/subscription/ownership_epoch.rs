use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::Publisher;
use catga_core::{Offset, OnFailure, ReadLevel, RecordedEvent, Timestamp};
use catga_journal::Filter;
use catga_journal::failpoints::Failpoint;

use super::cursor::{Cursor, EventPosition};
use super::dead_letter_queue::{DeadLetterLimits, FailedEvent};
use super::delivery_target::SubscriptionTarget;
use super::outage::{RecentFailures, Recovery};
use super::outcome::{DeliveryOutcome, StopReason};
use super::progress::SubscriberProgress;
use super::records::RecordKeys;
use super::{PAGE, SIGNALLED, Subscription, WINDOW};
use crate::SubscriberState;
use crate::agenda::failures::shortened;
use crate::commit::Committer;
use crate::forward::confirmed_head;
use crate::projector::{HISTORY_RETRY_WAIT, is_retried_read};
use crate::retention::MissCheck;

/// The maximum number of effects without a matching event before the cursor is recorded. A new owner rereads them.
const SKIPPED_MAX: u64 = 65_536;

/// One period in which this node owns a subscriber.
///
/// Every effect of an epoch writes the record of the cursor, on condition that it is unchanged. So
/// effects of an owner that has been replaced are rejected.
pub(super) struct OwnershipEpoch<'s> {
    pub(super) subscription: &'s Subscription,
    pub(super) committer: &'s Arc<Committer>,
    pub(super) keys: RecordKeys,
    /// The number of ownership changes at the start; the next one ends the epoch.
    changes: Offset,
    /// The offset at which the cursor's record was last written; none if it does not exist.
    pub(super) fence: Option<Offset>,
    pub(super) progress: SubscriberProgress,
    /// The offset of the recorded cursor.
    pub(super) recorded: Offset,
    /// The number of events processed since the cursor was recorded.
    pub(super) unrecorded: usize,
    /// When to record the cursor at the latest.
    pub(super) record_at: Option<Duration>,
    pub(super) has_recorded: bool,
    pub(super) failures: RecentFailures,
    /// The connection of an outbox.
    pub(super) publisher: Option<Box<dyn Publisher>>,
    miss_check: MissCheck,
}

impl<'s> OwnershipEpoch<'s> {
    pub(super) fn new(
        subscription: &'s Subscription,
        committer: &'s Arc<Committer>,
        changes: Offset,
    ) -> Self {
        Self {
            subscription,
            committer,
            keys: RecordKeys::of(subscription.name),
            changes,
            fence: None,
            progress: SubscriberProgress::beginning(Offset::ZERO),
            recorded: Offset::ZERO,
            unrecorded: 0,
            record_at: None,
            has_recorded: false,
            failures: RecentFailures::default(),
            publisher: None,
            miss_check: committer.misses.check_of("subscriber", subscription.name),
        }
    }

    /// Delivers events until the epoch ends. `now` is the head of the journal when the node started.
    pub(super) async fn run(&mut self, now: Offset) -> StopReason {
        let Err(reason) = Box::pin(self.deliver_all(now)).await;
        if matches!(reason, StopReason::Draining)
            && self.unrecorded > 0
            && let Err(why) = self.record().await
        {
            let subscriber = self.subscription.name;
            tracing::warn!(
                subscriber,
                ?why,
                "cannot record the cursor; the next owner repeats deliveries"
            );
        }
        reason
    }

    async fn deliver_all(&mut self, now: Offset) -> Result<Infallible, StopReason> {
        self.acquire(now).await?;
        loop {
            self.check_active()?;
            self.handle_requests().await?;
            self.deliver_released().await?;
            match self.progress.queue().full_reason(self.dead_letter_limits()) {
                Some(why) => self.wait_for_room(why).await?,
                None => self.deliver_page().await?,
            }
        }
    }

    /// Waits until this node has applied everything that was acknowledged, and reads the cursor. The first
    /// owner records one.
    async fn acquire(&mut self, now: Offset) -> Result<(), StopReason> {
        let journal = &self.committer.journal;
        let head = async {
            match self.committer.forward_context() {
                Some(context) => confirmed_head(context).await,
                None => journal.head(ReadLevel::Linearizable).await,
            }
        };
        let head = self.unless_stopped(Box::pin(head)).await?.map_err(StopReason::Failed)?;
        if !self.unless_stopped(journal.applied().reach(head.offset)).await? {
            return Err(StopReason::JournalClosed);
        }
        match self.read_progress().await? {
            Some((fence, progress)) => {
                self.failures = RecentFailures::of(progress.queue());
                (self.fence, self.progress) = (Some(fence), progress);
                self.recorded = self.progress.cursor.upto;
            }
            None => {
                self.progress =
                    SubscriberProgress::beginning(self.subscription.beginning(now).upto);
                self.record().await?;
            }
        }
        self.subscription.cursor_recorded.advance(SIGNALLED);
        self.subscription.set(|status| {
            status.is_owner = true;
            status.state = SubscriberState::Running;
        });
        self.update_status();
        Ok(())
    }

    /// Reads the recorded progress and the offset at which the cursor was written.
    async fn read_progress(&self) -> Result<Option<(Offset, SubscriberProgress)>, StopReason> {
        let journal = &self.committer.journal;
        loop {
            // Read the cursor first: if both records change in between, the next effect conflicts.
            let cursor = journal.record(&self.keys.cursor).await.map_err(StopReason::Failed)?;
            let Some(cursor) = cursor else { return Ok(None) };
            let queue = journal.record(&self.keys.queue).await.map_err(StopReason::Failed)?;
            let queue = queue.as_ref().map(|record| &record.value);
            match SubscriberProgress::decode(&self.keys, &cursor.value, queue) {
                Ok(progress) => return Ok(Some((cursor.offset, progress))),
                Err(error) => {
                    self.subscription.cursor_recorded.advance(SIGNALLED);
                    self.pause(error.to_string()).await?;
                }
            }
        }
    }

    /// Delivers the next events, or waits for them.
    async fn deliver_page(&mut self) -> Result<(), StopReason> {
        let journal = &self.committer.journal;
        let (upto, target) = (self.progress.cursor.upto, &self.subscription.target);
        let mut limit = PAGE;
        if let SubscriptionTarget::Outbox(outbox) = target {
            if !Box::pin(self.connect_early(outbox)).await? {
                return Ok(());
            }
            limit = WINDOW;
        }
        if journal.applied().get() <= upto {
            return self.wait_for_events().await;
        }
        let filter = Filter::Names(self.subscription.events);
        let page = match self.committer.releases.page(&**journal, upto, &filter, limit).await {
            Ok(page) => page,
            Err(fault) if is_retried_read(&fault) => {
                return self.unless_stopped(self.committer.host.sleep(HISTORY_RETRY_WAIT)).await;
            }
            Err(fault) => return self.record_and_pause(fault.to_string()).await,
        };
        let cursor = self.progress.cursor;
        let wants = |event: &RecordedEvent| {
            filter.wants(&event.name) && !cursor.is_past(EventPosition::of(event))
        };
        self.miss_check.selected_page(&**journal, (upto, page.upto), None, &wants).await;
        if let SubscriptionTarget::Outbox(outbox) = target
            && !Box::pin(self.publish_page(outbox, &page.events)).await?
        {
            return Ok(());
        }
        for event in &page.events {
            if self.progress.cursor.is_past(EventPosition::of(event)) {
                continue;
            }
            self.check_active()?;
            if self.progress.queue().full_reason(self.dead_letter_limits()).is_some() {
                return Ok(());
            }
            match target {
                SubscriptionTarget::Inbox(inbox) => {
                    Box::pin(self.dead_letter_failed_message(inbox, event)).await?
                }
                _ => self.process(event).await?,
            }
            self.record_if_due().await?;
        }
        self.progress.cursor = Cursor::at(page.upto);
        self.update_status();
        if page.upto.0.saturating_sub(self.recorded.0) >= SKIPPED_MAX {
            self.record().await?;
        }
        Ok(())
    }

    /// Parks the event after the cursor, delivers it or makes it a dead letter.
    async fn process(&mut self, event: &RecordedEvent) -> Result<(), StopReason> {
        let (position, stream) = (EventPosition::of(event), &event.meta.stream);
        if self.progress.queue().blocks(stream) {
            let mut next = self.progress.after(position);
            next.queue_mut().park(stream, position);
            self.advance(next);
            return Ok(());
        }
        if Failpoint::CursorBeforeDelivery.is_active() {
            self.progress = self.progress.after(position);
            self.record().await?;
        }
        loop {
            let next = self.progress.after(position);
            let attempts_max = self.committer.limits.delivery_attempts;
            match self.deliver(event, 0, &next, attempts_max).await? {
                DeliveryOutcome::Delivered => {
                    self.failures.clear();
                    return Ok(());
                }
                DeliveryOutcome::Unreadable(error) => self.record_and_pause(error).await?,
                DeliveryOutcome::Failed { attempts, error } => {
                    if !self.failures.are_outage(&error) {
                        return self.dead_letter(event, attempts, &error, next).await;
                    }
                    match self.wait_for_recovery(event, attempts, &error).await? {
                        Recovery::Delivered => return Ok(()),
                        Recovery::Deliver => {}
                        Recovery::DeadLetter { attempts } => {
                            let next = self.progress.after(position);
                            return self.dead_letter(event, attempts, &error, next).await;
                        }
                    }
                }
            }
        }
    }

    /// Makes the event a dead letter and records that together with `next`.
    pub(super) async fn dead_letter(
        &mut self,
        event: &RecordedEvent,
        attempts: u32,
        error: &str,
        mut next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let (position, subscriber) = (event.meta.position, self.subscription.name);
        tracing::error!(subscriber, %position, attempts, error, "delivery gave up: the event is a dead letter");
        let failed = FailedEvent {
            position: EventPosition::of(event),
            event_name: event.name.to_string(),
            attempts,
            last_error: shortened(error),
            at: self.wall_time(),
        };
        if next.queue().is_empty() {
            // Older requests cannot refer to this dead letter.
            next.requests_upto = self.committer.journal.applied().get();
        }
        if Failpoint::DeadLetterAfterCursor.is_active() {
            self.progress = next.clone();
            self.record().await?;
            // So that a simulated run has time to stop the owner here.
            self.unless_stopped(self.committer.host.sleep(Duration::from_secs(1))).await?;
        }
        self.failures.add(&event.meta.stream, error);
        let parks = self.subscription.on_failure == OnFailure::Park;
        next.queue_mut().dead_letter(&event.meta.stream, parks, failed);
        self.progress = next;
        self.record().await
    }

    async fn wait_for_events(&mut self) -> Result<(), StopReason> {
        let committer = self.committer;
        let more = committer.journal.applied().reach(self.progress.cursor.upto.next());
        let is_open = match self.record_at {
            None => self.unless_stopped(more).await?,
            Some(at) => match self.unless_stopped(committer.deadlines.by(at, more)).await? {
                Ok(is_open) => is_open,
                Err(_) => return self.record().await,
            },
        };
        if is_open { Ok(()) } else { Err(StopReason::JournalClosed) }
    }

    /// Pauses until a request about a dead letter may have made room, or the subscriber is resumed.
    async fn wait_for_room(&mut self, why: String) -> Result<(), StopReason> {
        if self.unrecorded > 0 {
            self.record().await?;
        }
        let committer = self.committer;
        self.subscription.pause_once(why);
        let requested = committer.journal.applied().reach(self.progress.requests_upto.next());
        let resumed = self.subscription.resumed.notified();
        self.unless_stopped(futures_util::future::select(requested, Box::pin(resumed))).await?;
        // Before the status changes, so that it shows `Paused` until there is room.
        self.handle_requests().await?;
        if self.progress.queue().full_reason(self.dead_letter_limits()).is_none() {
            self.subscription.set(|status| status.state = SubscriberState::Running);
        }
        Ok(())
    }

    pub(super) async fn record_and_pause(&mut self, error: String) -> Result<(), StopReason> {
        if self.unrecorded > 0 {
            self.record().await?;
        }
        self.pause(error).await
    }

    /// Pauses until the subscriber is resumed.
    async fn pause(&self, error: String) -> Result<(), StopReason> {
        self.subscription.paused(error);
        self.unless_stopped(self.subscription.resumed.notified()).await?;
        self.subscription.set(|status| status.state = SubscriberState::Running);
        Ok(())
    }

    /// # Errors
    /// When the epoch must end.
    pub(super) fn check_active(&self) -> Result<(), StopReason> {
        if self.subscription.draining.get() >= SIGNALLED {
            return Err(StopReason::Draining);
        }
        if self.committer.ownership_changes().get() > self.changes {
            return Err(StopReason::LeadershipChanged);
        }
        Ok(())
    }

    pub(super) async fn unless_stopped<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> Result<T, StopReason> {
        self.subscription.unless_stopped(self.committer, self.changes, future).await
    }

    pub(super) fn dead_letter_limits(&self) -> DeadLetterLimits {
        let limits = &self.committer.limits;
        DeadLetterLimits { dead_letters: limits.dead_letters, parked: limits.parked }
    }

    pub(super) fn wall_time(&self) -> Timestamp {
        Timestamp::from_millis(self.committer.host.wall_ms())
    }

    pub(super) fn update_status(&self) {
        let queue = self.progress.queue();
        let (dead_letters, parked) = (queue.dead_letters(), queue.parked());
        self.subscription.set(|status| {
            status.cursor = self.progress.cursor.upto;
            (status.dead_letters, status.parked) = (dead_letters, parked);
        });
    }
}
