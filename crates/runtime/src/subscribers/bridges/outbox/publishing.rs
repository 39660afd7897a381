//! The deliveries of an outbox: a window of events at a time.
//!
//! Each round publishes the first unconfirmed event of each stream and of each key. So neither a rejection nor a
//! broken connection lets an event overtake an earlier one.

use std::collections::VecDeque;

use catga_broker::{BrokerMessage, PublishError, Publisher};
use catga_core::RecordedEvent;
use catga_core::sorted::VecSet;

use crate::base::error_marks::Marks;
use crate::base::error_texts::ErrorWatch;
use crate::base::race::race;
use crate::base::supervisor::Work;
use crate::subscribers::WINDOW;
use crate::subscribers::bridges::{OutboxTarget, Retried, Unpublishable};
use crate::subscribers::cursors::cursor::{EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::delivery::outcome::{DeliveryOutcome, StopReason};
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::run::permanent;
use crate::subscribers::delivery::target::{DeliveryError, SubscriptionTarget};

/// The state of an event in the window.
enum PublishState {
    Unconfirmed(Box<BrokerMessage>),
    Confirmed,
    Failed(String),
    Unreadable(String),
    /// Its stream has a dead letter.
    Blocked,
}

type Window<'e> = VecDeque<(&'e RecordedEvent, PublishState)>;

/// The connection of an outbox.
pub(crate) struct Publishing<'o> {
    owner: &'o Owner,
    outbox: &'o OutboxTarget,
    /// The event at which the last page has ended, and why it cannot be decoded.
    pub(crate) unreadable: Option<(RecordedEvent, String)>,
    publisher: Option<Box<dyn Publisher>>,
    /// The most events of a round since the last outage. A broker may store what it does not confirm, as RabbitMQ does
    /// if one of two queues is full. So an outage repeats one event, and each confirmed round doubles the limit.
    round_max: Option<usize>,
}

impl<'o> Publishing<'o> {
    /// None unless `owner` runs an outbox.
    pub(crate) fn of(owner: &'o Owner) -> Option<Self> {
        let SubscriptionTarget::Outbox(outbox) = &owner.subscription.target else { return None };
        Some(Self { owner, outbox, unreadable: None, publisher: None, round_max: None })
    }

    fn work(&self) -> Work {
        self.outbox.work(&self.owner.commands.node.supervisor)
    }

    /// Connects before the first event, so that wrong options show in the node's health. After a failure, waits for
    /// the backoff and returns false.
    pub(crate) async fn connect_early(&mut self) -> Result<bool, StopReason> {
        if self.publisher.is_some() {
            return Ok(true);
        }
        let is_connected = self.connect().await?;
        if is_connected {
            self.work().recovered();
        }
        Ok(is_connected)
    }

    /// Publishes the events after the cursor. False if the cursor has not passed all of them.
    pub(crate) async fn publish_page(
        &mut self,
        recorder: &mut Recorder<'_>,
        events: &[RecordedEvent],
    ) -> Result<bool, StopReason> {
        let mut window = Window::new();
        let watch = self.owner.commands.node.error_texts.watch();
        for event in events {
            if recorder.progress.cursor.is_past(EventPosition::of(event)) {
                continue;
            }
            let state = match recorder.progress.queue().blocks(&event.meta.stream) {
                true => PublishState::Blocked,
                false => self.prepare(event).await?,
            };
            let is_last = matches!(state, PublishState::Unreadable(_));
            window.push_back((event, state));
            if is_last {
                return self.publish_window(recorder, window, watch).await.map(|_| false);
            }
        }
        self.publish_window(recorder, window, watch).await
    }

    /// Publishes a dead letter, or an event that has waited behind one, and adopts `next` as the progress.
    pub(crate) async fn publish_one(
        &mut self,
        recorder: &mut Recorder<'_>,
        event: &RecordedEvent,
        next: SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let watch = self.owner.commands.node.error_texts.watch();
        let mut window = Window::new();
        window.push_back((event, self.prepare(event).await?));
        loop {
            match &window[0].1 {
                PublishState::Unconfirmed(_) => self.publish_round(&mut window, &[0]).await?,
                PublishState::Confirmed | PublishState::Blocked => {
                    recorder.advance(next);
                    return Ok(DeliveryOutcome::Delivered);
                }
                PublishState::Failed(error) => {
                    let error = self.owner.commands.node.error_texts.clean(watch, error);
                    return Ok(DeliveryOutcome::Failed(permanent(error)));
                }
                PublishState::Unreadable(error) => {
                    return Ok(DeliveryOutcome::Failed(DeliveryError::Unreadable(error.clone())));
                }
            }
        }
    }

    async fn publish_window(
        &mut self,
        recorder: &mut Recorder<'_>,
        mut window: Window<'_>,
        watch: ErrorWatch,
    ) -> Result<bool, StopReason> {
        while let Some((event, state)) = window.front() {
            if recorder.full_reason().is_some() {
                return Ok(false);
            }
            let position = EventPosition::of(event);
            let stream = &event.meta.stream;
            let is_blocked = recorder.progress.queue().blocks(stream);
            match state {
                PublishState::Confirmed => recorder.advance(recorder.progress.after(position)),
                PublishState::Failed(error) if !is_blocked => {
                    let error = self.owner.commands.node.error_texts.clean(watch, error);
                    let next = recorder.progress.after(position);
                    recorder.dead_letter(event, (1, &error), next).await?
                }
                PublishState::Unreadable(error) if !is_blocked => {
                    self.unreadable = Some(((*event).clone(), error.clone()));
                    return Ok(false);
                }
                PublishState::Unconfirmed(_) if !is_blocked => {
                    self.owner.check_active()?;
                    recorder.record_if_due().await?;
                    let mut round = Self::next_round(recorder, &window);
                    round.truncate(self.round_max.unwrap_or(WINDOW));
                    self.publish_round(&mut window, &round).await?;
                    continue;
                }
                _ => recorder.park(event, ProcessedRange::through(event)),
            }
            window.pop_front();
        }
        recorder.record_if_due().await.map(|()| true)
    }

    /// The indexes of the unconfirmed events that are the first of both their stream and their key.
    fn next_round(recorder: &Recorder<'_>, window: &Window<'_>) -> Vec<usize> {
        let mut streams = VecSet::new();
        let mut keys = VecSet::new();
        let mut round = Vec::new();
        for (index, (event, state)) in window.iter().take(WINDOW).enumerate() {
            let stream = &event.meta.stream;
            let is_first = !matches!(state, PublishState::Confirmed) && streams.insert(stream);
            if let PublishState::Unconfirmed(message) = state
                && !recorder.progress.queue().blocks(stream)
                && message.key.as_ref().is_none_or(|key| keys.insert(key))
                && is_first
            {
                round.push(index);
            }
        }
        round
    }

    /// Makes one attempt at the events of `round`, and waits after an outage.
    async fn publish_round(
        &mut self,
        window: &mut Window<'_>,
        round: &[usize],
    ) -> Result<(), StopReason> {
        self.owner.check_not_draining()?;
        let Some(publisher) = &mut self.publisher else {
            return self.connect().await.map(drop);
        };
        let messages = round.iter().filter_map(|&index| match &window[index].1 {
            PublishState::Unconfirmed(message) => Some((**message).clone()),
            _ => None,
        });
        let messages: Vec<_> = messages.collect();
        let results = OutboxTarget::publish(self.owner.host(), &mut **publisher, &messages).await;
        let mut outage = None;
        for (&index, result) in round.iter().zip(results) {
            match result {
                Ok(()) => window[index].1 = PublishState::Confirmed,
                Err(PublishError::Rejected(why)) => {
                    window[index].1 = PublishState::Failed(format!("the broker rejects it: {why}"));
                }
                Err(PublishError::Unavailable(error)) => outage = Some(error),
            }
        }
        let Some(error) = outage else {
            self.work().advanced();
            self.round_max = self.round_max.map(|it| WINDOW.min(it * 2));
            return Ok(());
        };
        (self.publisher, self.round_max) = (None, Some(1));
        self.wait_after(error.to_string()).await
    }

    async fn prepare(&mut self, event: &RecordedEvent) -> Result<PublishState, StopReason> {
        if let Err(why) = self.owner.subscription.check_taken(event) {
            return Ok(PublishState::Failed(why));
        }
        let work = self.work();
        let host = self.owner.host();
        let period = self.owner.commands.node.limits.retry_period;
        let mut give_up_at = host.now().saturating_add(period);
        let mut retried = None;
        loop {
            match race(self.owner.stopped(), self.outbox.message(&work, event)).await? {
                Ok(Some(message)) => return Ok(PublishState::Unconfirmed(Box::new(message))),
                Ok(None) => return Ok(PublishState::Confirmed),
                Err(Unpublishable::Failed(error)) => return Ok(PublishState::Failed(error)),
                Err(Unpublishable::Unreadable(error)) => {
                    return Ok(PublishState::Unreadable(error));
                }
                // The mapping may have a retryable fault for this event alone.
                Err(Unpublishable::NotNow(error))
                    if (host.now() >= give_up_at && !Marks::of(&error).is_awaited())
                        || retried.as_ref().is_some_and(Retried::is_skipped) =>
                {
                    return Ok(PublishState::Failed(error));
                }
                Err(Unpublishable::NotNow(error)) => {
                    retried.get_or_insert_with(|| self.outbox.monitor.retried());
                    if Marks::of(&error).is_awaited() {
                        give_up_at = host.now().saturating_add(period);
                    }
                    self.wait_after(error).await?;
                }
            }
        }
    }

    /// Makes one attempt to connect. After a failure, waits for the backoff and returns false.
    async fn connect(&mut self) -> Result<bool, StopReason> {
        match race(self.owner.stopped(), self.outbox.connect(self.owner.host())).await? {
            Ok(publisher) => self.publisher = Some(publisher),
            Err(error) => self.wait_after(error.to_string()).await?,
        }
        Ok(self.publisher.is_some())
    }

    async fn wait_after(&mut self, error: String) -> Result<(), StopReason> {
        let wait = self.outbox.failed(&self.work(), &error);
        self.owner.sleep(wait).await
    }
}
