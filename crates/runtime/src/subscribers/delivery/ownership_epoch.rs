//! The main loop of a subscriber's owner, for one *epoch*: a period in which this node is the one that delivers the
//! subscriber's events.
//!
//! An epoch reads the subscriber's progress (its cursor and its queue of failed events) from the journal when it
//! begins, and keeps it in memory. If anything goes wrong with a write, the epoch ends, and the next one reads the
//! progress again.
//!
//! | phase             | what happens                                              | next phase       |
//! |-------------------|-----------------------------------------------------------|------------------|
//! | acquiring         | the progress is read, and an operator's pause is in force | suspended        |
//! | acquiring         | the progress is read, without such a pause                | taking over      |
//! | suspended         | the operator ends the pause                               | draining         |
//! | taking over       | the progress of renamed subscribers is merged             | delivering       |
//! | delivering        | an operator hands another subscriber over to this one     | taking over      |
//! | delivering        | the queue of failed events is full, and cannot overflow   | waiting for room |
//! | delivering        | an event cannot be read or decoded, or jobs are held      | paused           |
//! | waiting for room  | a retry or a discard makes room                           | delivering       |
//! | paused            | an operator resumes the subscriber, or skips the event    | delivering       |
//! | all but acquiring | the node drains, or an operator pauses the subscriber     | draining         |
//! | draining          | the progress and the running attempts are recorded        | ended            |
//! | any phase         | ownership changes, an effect fails, or the journal closes | ended            |
//!
//! Jobs are *held* on a node that was started with `CATGA_HOLD_JOBS`.
//!
//! While it is delivering, the loop takes turns between four kinds of work: operators' requests, a due retry,
//! *released* events, and new events. An event is released when the failed event that it has waited behind leaves the
//! queue. [`Owner::run`] decides what follows the end of an epoch.
//!
//! New events are read a page at a time, and delivered in order. With a `concurrency`, the [window](super::window)
//! delivers them.
//!
//! The owner keeps serving its queue of failed events during each wait. For example, a subscriber that is paused at an
//! undecodable event still makes the retries that are due, and an operator can still discard its dead letters.

use std::convert::Infallible;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::{Filter, Page, RecordWatch, Watermark};
use catga_vocabulary::{Offset, RecordedEvent};
use futures_util::FutureExt;

use super::outcome::StopReason;
use super::owner::Owner;
use super::pause::{Skip, Skippable, resting};
use super::target::SubscriptionTarget;
use super::window::Lookahead;
use crate::base::misses::MissCheck;
use crate::base::race::{race, unless, yield_now};
use crate::base::work_error::WorkError;
use crate::read_models::projections::is_outage_of_reads;
use crate::subscribers::bridges::inbox::subscriber::{dead_letter_failed_message, forget_settled};
use crate::subscribers::bridges::outbox::publishing::Publishing;
use crate::subscribers::cursors::cursor::ProcessedRange;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::dead_letters::overflow::moves::make_room;
use crate::subscribers::dead_letters::queue::FailedEvent;
use crate::subscribers::dead_letters::retries::Retries;
use crate::subscribers::renames::awaited_events::read_events;
use crate::subscribers::renames::handover::take_over;
use crate::subscribers::renames::turns;
use crate::subscribers::{PAGE, SIGNALLED, WINDOW};

/// One period in which this node owns a subscriber.
pub(crate) struct OwnershipEpoch<'o> {
    pub(crate) owner: &'o Owner,
    pub(crate) recorder: Recorder<'o>,
    pub(crate) retries: Retries,
    /// The connection to the broker, if the subscription is an outbox.
    pub(super) publishing: Option<Publishing<'o>>,
    /// Fires when an operator hands another subscriber's work over to this one, as after a rename.
    pub(super) handovers: Arc<RecordWatch>,
    /// Reports events that the journal has forgotten before the subscriber has read them.
    pub(super) miss_check: MissCheck,
    /// An operator can ask to retry failed events now. `Subscription::wakes` counts those requests, and this is how
    /// many of them have been handled.
    pub(super) served_wakes: Offset,
}

/// What has ended [`wait_for_work`].
enum Wakeup {
    /// The journal has applied a new effect.
    Effect,
    JournalClosed,
    /// The deadline has come, an operator has asked to retry at once, or the `signal` argument is ready.
    Other,
}

impl<'o> OwnershipEpoch<'o> {
    /// Delivers events until the epoch ends, and returns why it has ended.
    ///
    /// - `head_at_start` is the head of the journal when the node started.
    /// - `follows_fault` is true if the previous epoch has ended with a fault of the journal.
    /// - `settled` is signalled once the epoch has dealt with renames. An inbox takes no message before that, since it
    ///   could repeat work that was done under a former name.
    pub(super) async fn run(
        owner: &'o Owner,
        head_at_start: Offset,
        follows_fault: bool,
        settled: &Watermark,
    ) -> StopReason {
        let subscriber = owner.subscription.name;
        let commands = &owner.commands;
        owner.work.set_waiting(true);
        let recorder = match Recorder::acquire(owner, head_at_start).await {
            Ok(recorder) => recorder,
            Err(reason) => return reason,
        };

        let predecessor = RecordKeys::of(subscriber).predecessor;
        let handovers = commands.node.journal.watch_records(predecessor.as_str());
        // A handover may have been recorded before this epoch. So the watch begins as if the record had just changed.
        handovers.written(predecessor.as_str());

        let retries = Retries::resume(&recorder);
        let mut epoch = Self {
            owner,
            recorder,
            retries,
            publishing: Publishing::of(owner),
            handovers,
            served_wakes: Offset::ZERO,
            miss_check: commands.node.misses.check_for_reader("subscriber", subscriber),
        };
        let concurrency = owner.subscription.concurrency.as_ref();
        let mut window = concurrency.map(|option| (option.new_window)(option.streams));

        let Err(reason) = Box::pin(epoch.deliver_all(&mut window, follows_fault, settled)).await;

        // Record the progress only after a shutdown or an operator's pause. After any other reason, the next epoch
        // delivers again the events whose processing was not recorded.
        if matches!(reason, StopReason::Draining)
            && let Err(why) = Box::pin(epoch.drain(window)).await
        {
            tracing::warn!(
                subscriber,
                ?why,
                "cannot record the cursor; the next owner repeats deliveries"
            );
        }
        reason
    }

    /// Records the progress, and then the results of the attempts that still run in tasks. The progress comes first,
    /// since such an attempt may never end.
    async fn drain(&mut self, window: Option<Box<dyn Lookahead>>) -> Result<(), StopReason> {
        if let Some(mut window) = window {
            window.finish(self).await?;
        }
        self.recorder.flush().await?;

        while let Some(position) = self.retries.next_ended().await {
            match self.retry(position).await {
                // `retry` returns `Draining` if the attempt has failed during the drain. That failure is not counted
                // against the event.
                Ok(()) | Err(StopReason::Draining) => self.retries.forget(position),
                Err(reason) => return Err(reason),
            }
        }
        Ok(())
    }

    /// The main loop. It returns only with the reason why the epoch ends.
    async fn deliver_all(
        &mut self,
        window: &mut Option<Box<dyn Lookahead>>,
        follows_fault: bool,
        settled: &Watermark,
    ) -> Result<Infallible, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;
        if follows_fault {
            // Test with a write that the journal works again, before delivering anything. Otherwise, as long as writes
            // fail, each new epoch would deliver the same events and then fail to record them.
            self.recorder.record().await?;
        }

        commands.pauses.refresh(&commands.node).await?;
        self.recorder.announce();
        if subscription.is_paused_by_operator(commands) {
            race(owner.stopped(), subscription.until_resumed(commands, work)).await?;
            // The deliveries continue in a new epoch.
            return Err(StopReason::Draining);
        }

        if let SubscriptionTarget::Inbox(target) = &subscription.target {
            Box::pin(forget_settled(&mut self.recorder, &target.inbox.stream())).await?;
        }

        let mut was_full = false;
        loop {
            owner.check_active()?;
            // Read the offset before `serve_queue` reads the operators' requests. A request that arrives later then has
            // a higher offset, and ends the waits below.
            let seen = commands.node.journal.applied().get();

            if self.handovers.take_lowest().is_some() {
                // A handover may move the cursor, so first finish the concurrent deliveries in the window.
                if let Some(window) = window {
                    window.finish(self).await?;
                }
                // With a `past_name`, `progress` combines the cursors of several names. A handover must change only the
                // current name's cursor, so split them before it, and combine them again afterwards.
                self.recorder.past.unshare(&mut self.recorder.progress);
                Box::pin(take_over(&mut self.recorder)).await?;
                Box::pin(turns::take(&mut self.recorder)).await?;
                self.recorder.past.share(&mut self.recorder.progress, subscription.methods());
                settled.advance(SIGNALLED);
            }

            self.serve_queue().await?;
            self.deliver_released().await?;
            make_room(&mut self.recorder, &mut self.retries).await?;

            // Any new event may fail, so none is attempted while the queue has no room for it.
            if let Some(why) = self.recorder.full_reason() {
                was_full = true;
                self.wait_for_room(why, seen).await?;
                continue;
            }
            if mem::take(&mut was_full) {
                subscription.running();
            }

            match window {
                Some(window) => window.deliver(self, seen).await?,
                None => self.deliver_page().await?,
            }
        }
    }

    /// Handles the requests of operators, and then makes a retry if one is due. It makes only one, so that retries
    /// alternate with new events.
    async fn serve_queue(&mut self) -> Result<(), StopReason> {
        self.handle_requests().await?;

        let wakes = self.owner.subscription.wakes.get();
        if self.served_wakes < wakes {
            self.retries.hasten_all();
        }
        self.served_wakes = wakes;

        if let Some(retry) = self.retries.next(&self.recorder)
            && retry.due_at <= self.owner.host().now()
        {
            Box::pin(self.retry(retry.position)).await?;
        }
        Ok(())
    }

    /// Delivers the page of events after the cursor, or waits if there are none.
    ///
    /// It may return before the end of the page. The main loop then calls it again, and it reads on from the cursor.
    async fn deliver_page(&mut self) -> Result<(), StopReason> {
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

        let read = read_events(subscription, commands, after, has_former_names, limit).await;
        let mut page = match read {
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
    async fn serve_queue_during(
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
    async fn wait_for_room(&mut self, why: String, seen: Offset) -> Result<(), StopReason> {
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
