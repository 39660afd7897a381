//! The main loop of a subscriber's owner, for one *epoch*: a period in which this node owns the subscriber.
//!
//! An epoch reads the progress from the journal when it begins, and keeps it in memory. If anything goes wrong with a
//! write, the epoch ends, and the next one reads the progress again.
//!
//! | phase             | what happens                                              | next phase       |
//! |-------------------|-----------------------------------------------------------|------------------|
//! | acquiring         | the progress is read, and an operator's pause is in force | suspended        |
//! | acquiring         | the progress is read, without such a pause                | taking over      |
//! | suspended         | the operator ends the pause                               | draining         |
//! | taking over       | the progress of renamed subscribers is merged             | delivering       |
//! | delivering        | an operator hands another subscriber over to this one     | taking over      |
//! | delivering        | the queue of failed events is full                        | waiting for room |
//! | delivering        | an event cannot be read or decoded, or jobs are held      | paused           |
//! | waiting for room  | a retry or a discard makes room                           | delivering       |
//! | paused            | an operator resumes the subscriber, or skips the event    | delivering       |
//! | all but acquiring | the node drains, or an operator pauses the subscriber     | draining         |
//! | draining          | the progress and the running attempts are recorded        | ended            |
//! | any phase         | ownership changes, an effect fails, or the journal closes | ended            |
//!
//! While it is delivering, the loop takes turns between the requests of operators, a due retry, released events, and
//! new events. [`Owner::run`] decides what follows the end of an epoch.

use std::convert::Infallible;
use std::mem;
use std::sync::Arc;

use catga_core::Offset;
use catga_journal::{RecordWatch, Watermark};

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
use crate::subscribers::renames::other_names;

const LOG_TARGET: &str = "catga_runtime::read::subscription::ownership_epoch";

/// One period in which this node owns a subscriber.
pub(crate) struct OwnershipEpoch<'o> {
    pub(crate) owner: &'o Owner,
    pub(crate) recorder: Recorder<'o>,
    pub(crate) retries: Retries,
    /// The connection to the broker, if the subscription is an outbox.
    pub(super) publishing: Option<Publishing<'o>>,
    /// Reports that a subscriber was handed over to this one.
    pub(super) handovers: Arc<RecordWatch>,
    /// Reports events that the journal has forgotten before the subscriber has read them.
    pub(super) miss_check: MissCheck,
    /// The value of `Subscription::wakes` up to which the requests to retry at once are served.
    pub(super) served_wakes: Offset,
}

impl<'o> OwnershipEpoch<'o> {
    /// Delivers events until the epoch ends, and returns why it has ended.
    ///
    /// - `head_at_start` is the head of the journal when the node started.
    /// - `follows_fault` is true if the previous epoch has ended with a fault of the journal.
    /// - `settled` is signalled once the epoch has taken over what the subscriber has done under other names.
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

        // Only a drain ends the epoch in order. Otherwise the next epoch delivers the unrecorded events again.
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

    /// Records the progress, and then the results of the attempts that still run in tasks. The progress comes first,
    /// since such an attempt may never end.
    async fn drain(&mut self, window: Option<Box<dyn Lookahead>>) -> Result<(), StopReason> {
        if let Some(mut window) = window {
            window.finish(self).await?;
        }
        self.recorder.flush().await?;

        while let Some(position) = self.retries.next_ended().await {
            match self.retry(position).await {
                // An attempt that fails during the drain returns `Draining`, and does not count.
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
            // This write tests the journal before any delivery. While the journal takes no writes, each new epoch would
            // otherwise deliver the same events again.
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
            // This is read before the requests are, so that a wait below misses no request that arrives in between.
            let seen = commands.node.journal.applied().get();

            if self.handovers.take_lowest().is_some() {
                // A handover may move the cursor, so the window must be empty.
                if let Some(window) = window {
                    window.finish(self).await?;
                }
                // A handover concerns only the current name, so the cursors of past names are kept apart meanwhile.
                self.recorder.past.unshare(&mut self.recorder.progress);
                Box::pin(take_over(&mut self.recorder)).await?;
                Box::pin(other_names::settle(&mut self.recorder)).await?;
                self.recorder.past.share(&mut self.recorder.progress, subscription.methods());
                settled.advance(SIGNALLED);
            }

            self.serve_queue().await?;
            self.deliver_released().await?;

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
