//! The loop of an owner: requests of operators, due retries, released events, and the events after the cursor.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Offset, RecordedEvent};
use catga_host::BoxFuture;
use catga_journal::{Filter, Page, RecordWatch, Watermark};
use futures_util::FutureExt;

use super::outcome::StopReason;
use super::owner::Owner;
use super::pause::{Skip, Skippable, resting};
use super::target::SubscriptionTarget;
use super::window::Lookahead;
use crate::base::misses::MissCheck;
use crate::base::race::{race, unless, yield_now};
use crate::subscribers::bridges::inbox::subscriber::{dead_letter_failed_message, forget_settled};
use crate::subscribers::bridges::outbox::publishing::Publishing;
use crate::subscribers::cursors::cursor::ProcessedRange;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::dead_letters::retries::Retries;
use crate::subscribers::renames::handover::take_over;
use crate::subscribers::renames::other_names;
use crate::subscribers::{PAGE, SIGNALLED, WINDOW};
use crate::views::projections::is_outage_of_reads;

const LOG_TARGET: &str = "catga_runtime::read::subscription::ownership_epoch";

/// One period in which this node owns a subscriber.
pub(crate) struct OwnershipEpoch<'o> {
    pub(crate) owner: &'o Owner,
    pub(crate) recorder: Recorder<'o>,
    pub(crate) retries: Retries,
    pub(super) publishing: Option<Publishing<'o>>,
    /// Reports that a subscriber was handed over to this one.
    handovers: Arc<RecordWatch>,
    miss_check: MissCheck,
    /// The requests to retry at once that it has served.
    wakes: Offset,
}

impl<'o> OwnershipEpoch<'o> {
    /// Delivers events until the epoch ends. `now` is the head of the journal when the node started. The epoch
    /// `follows_fault` if the former one has ended in a fault of the journal. It signals `settled` once it has taken
    /// over from its other names.
    pub(crate) async fn run(
        owner: &'o Owner,
        now: Offset,
        follows_fault: bool,
        settled: &Watermark,
    ) -> StopReason {
        let subscriber = owner.subscription.name;
        let commands = &owner.commands;
        owner.work.set_waiting(true);
        let recorder = match Recorder::acquire(owner, now).await {
            Ok(recorder) => recorder,
            Err(reason) => return reason,
        };
        let predecessor = RecordKeys::of(subscriber).predecessor;
        let handovers = commands.node.journal.watch_records(predecessor.as_str());
        // A handover may be older than this epoch.
        handovers.written(predecessor.as_str());
        let mut epoch = Self {
            owner,
            recorder,
            retries: Retries::default(),
            publishing: Publishing::of(owner),
            handovers,
            wakes: Offset::ZERO,
            miss_check: commands.node.misses.check_of("subscriber", subscriber),
        };
        let mut window = owner.subscription.concurrency.as_ref().map(|it| (it.window)(it.streams));
        let Err(reason) = Box::pin(epoch.deliver_all(&mut window, follows_fault, settled)).await;
        if matches!(reason, StopReason::Draining)
            && let Err(why) = Box::pin(epoch.drain(window)).await
        {
            tracing::warn!(target: LOG_TARGET,
                subscriber,
                ?why,
                "cannot record the cursor; the next owner repeats deliveries"
            );
        }
        reason
    }

    /// Records the progress, and then the deliveries that still run in tasks. One of these may never end.
    async fn drain(&mut self, window: Option<Box<dyn Lookahead>>) -> Result<(), StopReason> {
        if let Some(mut window) = window {
            window.finish(self).await?;
        }
        self.recorder.flush().await?;
        while let Some(position) = self.retries.next_ended().await {
            match self.retry(position).await {
                Ok(()) | Err(StopReason::Draining) => self.retries.forget(position),
                Err(reason) => return Err(reason),
            }
        }
        Ok(())
    }

    async fn deliver_all(
        &mut self,
        window: &mut Option<Box<dyn Lookahead>>,
        follows_fault: bool,
        settled: &Watermark,
    ) -> Result<Infallible, StopReason> {
        let Owner { subscription, commands, .. } = self.owner;
        if follows_fault {
            // Otherwise each restart repeats deliveries while the journal takes no writes.
            self.recorder.record().await?;
        }
        commands.pauses.refresh(&commands.node).await?;
        self.recorder.announce();
        if subscription.is_paused_by_operator(commands) {
            race(self.owner.stopped(), subscription.until_resumed(commands, &self.owner.work))
                .await?;
            return Err(StopReason::Draining);
        }
        if let SubscriptionTarget::Inbox(target) = &subscription.target {
            Box::pin(forget_settled(&mut self.recorder, &target.inbox.stream())).await?;
        }
        let mut was_full = false;
        loop {
            self.owner.check_active()?;
            let seen = commands.node.journal.applied().get();
            if self.handovers.take_lowest().is_some() {
                if let Some(window) = window {
                    window.finish(self).await?;
                }
                self.recorder.past.unshare(&mut self.recorder.progress);
                Box::pin(take_over(&mut self.recorder)).await?;
                Box::pin(other_names::settle(&mut self.recorder)).await?;
                self.recorder.past.share(&mut self.recorder.progress, subscription.methods());
                settled.advance(SIGNALLED);
            }
            self.serve_queue().await?;
            self.deliver_released().await?;
            if let Some(why) = self.recorder.full_reason() {
                was_full = true;
                self.wait_for_room(why, seen).await?;
                continue;
            }
            if std::mem::take(&mut was_full) {
                subscription.running();
            }
            match window {
                Some(window) => window.deliver(self, seen).await?,
                None => self.deliver_page().await?,
            }
        }
    }

    /// Handles the requests of operators, and makes a due retry: only one, so that retries alternate with new events.
    async fn serve_queue(&mut self) -> Result<(), StopReason> {
        self.handle_requests().await?;
        if std::mem::replace(&mut self.wakes, self.owner.subscription.wakes.get()) < self.wakes {
            self.retries.hasten_all();
        }
        match self.retries.next(&self.recorder) {
            Some((at, position)) if at <= self.owner.host().now() => {
                Box::pin(self.retry(position)).await
            }
            _ => Ok(()),
        }
    }

    /// Pauses at the event after the cursor. True if an operator has skipped it, which makes it a dead letter.
    pub(crate) async fn pause_at(
        &mut self,
        event: &RecordedEvent,
        passed: ProcessedRange,
        error: &str,
    ) -> Result<bool, StopReason> {
        let Owner { subscription, work, .. } = self.owner;
        let is_skipped = self.paused(Box::pin(subscription.pause_at(work, event, error))).await?;
        if is_skipped {
            let next = self.recorder.progress.with(passed);
            self.recorder.dead_letter(event, (1, error), next).await?;
        }
        Ok(is_skipped)
    }

    /// Serves the queue until `pause` ends, since its events are before the one that cannot be read.
    async fn paused(&mut self, mut pause: BoxFuture<'_, bool>) -> Result<bool, StopReason> {
        self.recorder.flush().await?;
        let owner = self.owner;
        let mut seen = Offset::ZERO;
        while self.recorder.progress.queue().failed().next().is_some() {
            let due = self.retries.next(&self.recorder).map(|(at, _)| at);
            let woken = woken(owner, (seen, self.wakes), due, self.retries.finished());
            match race(owner.stopped(), race(&mut pause, woken)).await? {
                Err(ended) => return Ok(ended),
                Ok(Some(false)) => return Err(StopReason::JournalClosed),
                Ok(_) => seen = owner.journal().applied().get(),
            }
            // An outdated release runs no job.
            if Box::pin(owner.commands.releases.confirm_release()).await.is_err() {
                break;
            }
            self.serve_queue().await?;
        }
        race(owner.stopped(), pause).await
    }

    /// Delivers the next events, or waits for them.
    async fn deliver_page(&mut self) -> Result<(), StopReason> {
        let owner @ Owner { subscription, commands, .. } = self.owner;
        let journal = &*commands.node.journal;
        let target = &subscription.target;
        let cursor = self.recorder.progress.cursor;
        let mut limit = PAGE;
        if let Some(publishing) = &mut self.publishing {
            if !Box::pin(publishing.connect_early()).await? {
                return Ok(());
            }
            limit = WINDOW;
        }
        if journal.applied().get() <= cursor.upto {
            return self.wait_for_effects(cursor.upto).await;
        }
        let end = self.recorder.progress.coverage.ahead.first().map(|it| it.after);
        let Some(page) = self.read_page((cursor.upto, end), limit).await? else { return Ok(()) };
        if let Some(publishing) = &mut self.publishing
            && !Box::pin(publishing.publish_page(&mut self.recorder, &page.events)).await?
        {
            if let Some((event, error)) = publishing.unreadable.take() {
                Box::pin(self.pause_at(&event, ProcessedRange::through(&event), &error)).await?;
            }
            return Ok(());
        }
        for event in &page.events {
            if !self.recorder.is_due(event) {
                continue;
            }
            owner.check_active()?;
            if self.recorder.full_reason().is_some() {
                return Ok(());
            }
            match target {
                SubscriptionTarget::Inbox(inbox) => {
                    Box::pin(dead_letter_failed_message(&mut self.recorder, inbox, event)).await?
                }
                _ => self.process(event, ProcessedRange::through(event), None).await?,
            }
            self.recorder.record_if_due().await?;
        }
        self.recorder.reach(page.upto).await
    }

    /// Reads the subscriber's events between two offsets. None after a failure, once it is time to try again.
    pub(super) async fn read_page(
        &mut self,
        (after, end): (Offset, Option<Offset>),
        limit: usize,
    ) -> Result<Option<Page>, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;
        let filter = Filter::Names(subscription.events);
        let has_former = self.recorder.names.has_former_after(after);
        let read = if has_former { &Filter::All } else { &filter };
        let mut page = match commands.releases.page(owner.journal(), after, read, limit).await {
            Ok(page) => page,
            Err(fault) if is_outage_of_reads(&fault) => {
                return owner.sleep(work.failed(&fault)).await.map(|()| None);
            }
            Err(fault) => {
                let pause = subscription.pause(work, fault.to_string()).map(|()| false);
                return Box::pin(self.paused(Box::pin(pause))).await.map(|_| None);
            }
        };
        if has_former {
            page.events.retain(|event| self.recorder.takes(event));
        }
        if let Some(end) = end {
            page.upto = page.upto.min(end);
            page.events.retain(|event| event.meta.position.offset <= end);
        }
        let wants =
            |event: &RecordedEvent| filter.wants(&event.name) && self.recorder.is_due(event);
        // A cursor in the journal holds forgetting up, but may stay behind the compacted events of others.
        let range = (after, page.upto);
        self.miss_check.subscribed_page(&commands.node, range, &wants, async { false }).await;
        Ok(Some(page))
    }

    /// Waits for a retry, or a request after `seen`, that may make room. Without deferred events that is a pause.
    async fn wait_for_room(&mut self, why: String, seen: Offset) -> Result<(), StopReason> {
        self.recorder.flush().await?;
        if self.next_released().is_none()
            && self.recorder.progress.queue().failed().all(|event| !event.is_deferred)
        {
            self.owner.subscription.pause_once(why);
        }
        self.wait_for_effects(seen).await
    }

    /// Waits for an effect after `seen`, or until a record, a retry or a handover is due.
    pub(super) async fn wait_for_effects(&mut self, seen: Offset) -> Result<(), StopReason> {
        let owner @ Owner { commands, work, .. } = self.owner;
        if self.next_released().is_some() {
            yield_now().await;
            return Ok(());
        }
        let retry_at = self.retries.next(&self.recorder).map(|(at, _)| at);
        let due = self.recorder.record_at.into_iter().chain(retry_at).min();
        // A full queue ignores a resume, which must not end a later pause.
        let other = unless(owner.subscription.resumed.notified(), self.retries.finished());
        let other = unless(self.handovers.changed(), other);
        let probe = self.retries.last_probe.and_then(|at| self.recorder.progress.queue().get(at));
        let probe = probe.filter(|it| it.is_deferred);
        let skippable = probe.map(|_| Skippable::new(&owner.subscription.skip, Skip::Possible));
        let woken = woken(owner, (seen, self.wakes), due, other);
        let woken = race(owner.stopped(), resting(work, woken)).await?;
        if let Some(probe) = probe.filter(|_| skippable.is_some_and(Skippable::end)).cloned()
            && let Some(event) = Box::pin(probe.position.read(&*commands.node.journal)).await?
        {
            self.retries.forget(probe.position);
            let why = (probe.attempts + 1, &*probe.last_error);
            let next = self.recorder.progress.clone();
            Box::pin(self.recorder.dead_letter(&event, why, next)).await?;
        }
        match woken {
            Some(true) => Ok(()),
            Some(false) => Err(StopReason::JournalClosed),
            None => self.recorder.record_if_due().await,
        }
    }
}

/// Waits for an effect after `seen`, and returns false if the journal closes. None if a wake, `due` or `other` is first.
async fn woken(
    owner: &Owner,
    (seen, wakes): (Offset, Offset),
    due: Option<Duration>,
    other: impl Future,
) -> Option<bool> {
    let node = &owner.commands.node;
    let other = unless(owner.subscription.wakes.reach(wakes.next()), other);
    let effect = unless(other, node.journal.applied().reach(seen.next()));
    match due {
        Some(at) => node.deadlines.by(at, effect).await.ok().flatten(),
        None => effect.await,
    }
}
