use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::Publisher;
use catga_core::{FaultCode, Offset, OnFailure, RecordedEvent, Timestamp};
use catga_journal::failpoints::Failpoint;
use catga_journal::{Filter, RecordWatch};

use super::cursor::EventPosition;
use super::dead_letter_queue::{DeadLetterLimits, FailedEvent};
use super::delivery_target::SubscriptionTarget;
use super::outage::RecentFailures;
use super::outcome::StopReason;
use super::pause::resting;
use super::progress::{SubscriberProgress, read_progress};
use super::records::RecordKeys;
use super::retries::RetryTimes;
use super::{PAGE, SIGNALLED, Subscription, WINDOW};
use crate::SubscriberState;
use crate::base::error_texts::shortened;
use crate::base::misses::MissCheck;
use crate::base::race::unless;
use crate::base::supervisor::Work;
use crate::command::commit::Committer;
use crate::read::projector::is_retried_read;

/// The maximum number of effects without a matching event before the cursor is recorded. A new owner rereads them.
const SKIPPED_MAX: u64 = 65_536;

/// One period in which this node owns a subscriber.
///
/// Every effect of an epoch writes the record of the cursor, on condition that it is unchanged. So
/// effects of an owner that has been replaced are rejected.
pub(super) struct OwnershipEpoch<'s> {
    pub(super) subscription: &'s Subscription,
    pub(super) committer: &'s Arc<Committer>,
    pub(super) work: Work,
    pub(super) keys: RecordKeys,
    /// Reports that a subscriber was handed over to this one.
    pub(super) handovers: Arc<RecordWatch>,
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
    /// True if the former epoch has ended in a fault of the journal.
    pub(super) follows_fault: bool,
    pub(super) retry_times: RetryTimes,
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
        let keys = RecordKeys::of(subscription.name);
        let handovers = committer.journal.watch_records(keys.predecessor.as_str());
        // A handover may be older than this epoch.
        handovers.written(keys.predecessor.as_str());
        Self {
            subscription,
            committer,
            work: subscription.work(committer),
            keys,
            handovers,
            changes,
            fence: None,
            progress: SubscriberProgress::beginning(Offset::ZERO),
            recorded: Offset::ZERO,
            unrecorded: 0,
            record_at: None,
            follows_fault: false,
            retry_times: RetryTimes::default(),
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
        self.work.set_waiting(true);
        self.acquire(now).await?;
        loop {
            self.check_active()?;
            if self.handovers.take_lowest().is_some() {
                Box::pin(self.take_over()).await?;
            }
            self.handle_requests().await?;
            self.retry_if_due().await?;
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
        let head = self.committer.linearizable_head();
        let head = self.unless_stopped(Box::pin(head)).await?.map_err(StopReason::Failed)?;
        if !self.unless_stopped(journal.applied().reach(head.offset)).await? {
            return Err(StopReason::JournalClosed);
        }
        match self.read_progress().await? {
            Some((fence, progress)) => {
                self.failures = RecentFailures::of(progress.queue());
                (self.fence, self.progress) = (Some(fence), progress);
                self.recorded = self.progress.cursor.upto;
                if self.follows_fault {
                    // Otherwise each restart repeats deliveries while the journal takes no writes.
                    self.record().await?;
                }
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
        loop {
            match read_progress(&*self.committer.journal, self.subscription.name).await {
                Err(fault) if fault.code() == FaultCode::Unreadable => {
                    self.subscription.cursor_recorded.advance(SIGNALLED);
                    let pause = self.subscription.pause(&self.work, fault.message().to_owned());
                    self.unless_stopped(pause).await?;
                }
                read => return read.map_err(StopReason::Failed),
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
        let mut page = match self.committer.releases.page(&**journal, upto, &filter, limit).await {
            Ok(page) => page,
            Err(fault) if is_retried_read(&fault) => {
                return self
                    .unless_stopped(self.committer.host.sleep(self.work.failed(&fault)))
                    .await;
            }
            Err(fault) => return self.record_and_pause(fault.to_string()).await,
        };
        if let Some(processed) = self.progress.coverage.ahead.first() {
            page.upto = page.upto.min(processed.after);
            page.events.retain(|event| event.meta.position.offset <= processed.after);
        }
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
        self.progress.reach(page.upto);
        self.work.advanced();
        self.update_status();
        if page.upto.0.saturating_sub(self.recorded.0) >= SKIPPED_MAX {
            self.record().await?;
        }
        Ok(())
    }

    /// Makes the event a dead letter and records that together with `next`.
    pub(super) async fn dead_letter(
        &mut self,
        event: &RecordedEvent,
        attempts: u32,
        error: &str,
        next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        self.set_aside(event, (attempts, 0), error, next).await
    }

    /// Puts the event into the queue and records that together with `next`. Without attempts left it is a dead letter.
    pub(super) async fn set_aside(
        &mut self,
        event: &RecordedEvent,
        (attempts, attempts_left): (u32, u32),
        error: &str,
        mut next: SubscriberProgress,
    ) -> Result<(), StopReason> {
        let is_deferred = attempts_left > 0;
        if !is_deferred {
            self.log_dead_letter(event, attempts, error);
        }
        let failed = FailedEvent {
            position: EventPosition::of(event),
            event_name: event.name.to_string(),
            attempts,
            last_error: shortened(error),
            at: self.wall_time(),
            attempts_left,
            is_deferred,
        };
        self.retry_times.schedule(&failed, self.committer);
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
        let parks = is_deferred || self.subscription.on_failure == OnFailure::Park;
        next.queue_mut().dead_letter(&event.meta.stream, parks, failed);
        self.progress = next;
        self.record().await.inspect(|()| self.work.advanced())
    }

    pub(super) fn log_dead_letter(&self, event: &RecordedEvent, attempts: u32, error: &str) {
        let (position, subscriber) = (event.meta.position, self.subscription.name);
        tracing::error!(subscriber, %position, attempts, error, "delivery gave up: the event is a dead letter");
    }

    async fn wait_for_events(&mut self) -> Result<(), StopReason> {
        let applied = self.committer.journal.applied();
        match self.rest(applied.reach(self.progress.cursor.upto.next())).await? {
            Some(true) => Ok(()),
            Some(false) => Err(StopReason::JournalClosed),
            None => self.record_if_due().await,
        }
    }

    /// Waits without work until `future` is ready. None if a record, a retry or a handover is due first.
    async fn rest<T>(&self, future: impl Future<Output = T>) -> Result<Option<T>, StopReason> {
        let retry_at = self.next_retry().map(|(at, _)| at);
        let future = unless(self.handovers.changed(), future);
        let woken = async {
            match self.record_at.into_iter().chain(retry_at).min() {
                Some(at) => self.committer.deadlines.by(at, future).await.ok().flatten(),
                None => future.await,
            }
        };
        self.unless_stopped(resting(&self.work, woken)).await
    }

    /// Pauses until a retry or a request about a dead letter may have made room, or the subscriber is resumed.
    async fn wait_for_room(&mut self, why: String) -> Result<(), StopReason> {
        if self.unrecorded > 0 {
            self.record().await?;
        }
        if self.next_retry().is_none() {
            self.subscription.pause_once(why);
        }
        let requested = self.committer.journal.applied().reach(self.progress.requests_upto.next());
        self.rest(unless(requested, self.subscription.resumed.notified())).await?;
        // Before the status changes, so that it shows `Paused` until there is room.
        self.handle_requests().await?;
        if self.progress.queue().full_reason(self.dead_letter_limits()).is_none() {
            self.subscription.running();
        }
        Ok(())
    }

    pub(super) async fn record_and_pause(&mut self, error: String) -> Result<(), StopReason> {
        if self.unrecorded > 0 {
            self.record().await?;
        }
        self.unless_stopped(self.subscription.pause(&self.work, error)).await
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
        let deferred = queue.failed().filter(|event| event.is_deferred);
        let retry_error = queue.failed().rfind(|it| it.is_deferred).map(|it| it.last_error.clone());
        self.subscription.set(|status| {
            (status.deferred, status.deferred_error) = (deferred.count(), retry_error);
            status.cursor = self.progress.cursor.upto;
            (status.dead_letters, status.parked) = (dead_letters, parked);
        });
    }
}
