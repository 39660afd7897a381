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

use std::convert::Infallible;
use std::mem;
use std::sync::Arc;

use catga_journal::{RecordWatch, Watermark};
use catga_vocabulary::Offset;

use super::outcome::StopReason;
use super::owner::Owner;
use super::target::SubscriptionTarget;
use super::window::Lookahead;
use crate::base::misses::MissCheck;
use crate::base::race::race;
use crate::subscribers::SIGNALLED;
use crate::subscribers::bridges::inbox::subscriber::forget_settled;
use crate::subscribers::bridges::outbox::publishing::Publishing;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::dead_letters::retries::Retries;
use crate::subscribers::renames::handover::take_over;
use crate::subscribers::renames::turns;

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
            self.make_room().await?;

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
    pub(super) async fn serve_queue(&mut self) -> Result<(), StopReason> {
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
}
