//! The deliveries of an outbox: a window of events at a time.
//!
//! Each round publishes the first unconfirmed event of each stream and of each key. So neither a rejection nor a
//! broken connection lets an event overtake an earlier one.

use std::collections::{BTreeSet, VecDeque};

use catga_broker::{BrokerMessage, PublishError};
use catga_core::RecordedEvent;

use super::WINDOW;
use super::cursor::EventPosition;
use super::outcome::{DeliveryOutcome, StopReason};
use super::ownership_epoch::OwnershipEpoch;
use super::progress::SubscriberProgress;
use crate::base::error_texts::ErrorWatch;
use crate::read::bridge::{OutboxTarget, Unpublishable};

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

impl OwnershipEpoch<'_> {
    /// Connects before the first event, so that wrong options show in the node's health. After a failure, waits for
    /// the backoff and returns false.
    pub(super) async fn connect_early(
        &mut self,
        outbox: &OutboxTarget,
    ) -> Result<bool, StopReason> {
        if self.publisher.is_some() {
            return Ok(true);
        }
        let is_connected = self.connect(outbox).await?;
        if is_connected {
            outbox.work(&self.committer.supervisor).recovered();
        }
        Ok(is_connected)
    }

    /// Publishes the events after the cursor. False if the cursor has not passed all of them.
    pub(super) async fn publish_page(
        &mut self,
        outbox: &OutboxTarget,
        events: &[RecordedEvent],
    ) -> Result<bool, StopReason> {
        let (mut window, watch) = (Window::new(), self.committer.error_texts.watch());
        for event in events {
            if self.progress.cursor.is_past(EventPosition::of(event)) {
                continue;
            }
            let state = match self.progress.queue().blocks(&event.meta.stream) {
                true => PublishState::Blocked,
                false => self.prepare(outbox, event).await?,
            };
            let is_last = matches!(state, PublishState::Unreadable(_));
            window.push_back((event, state));
            if is_last {
                return self.publish_window(outbox, window, watch).await.map(|_| false);
            }
        }
        self.publish_window(outbox, window, watch).await
    }

    /// Publishes a dead letter, or an event that has waited behind one, and adopts `next` as the progress.
    pub(super) async fn publish_one(
        &mut self,
        outbox: &OutboxTarget,
        event: &RecordedEvent,
        tried: u32,
        next: &SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let watch = self.committer.error_texts.watch();
        let mut window = Window::from([(event, self.prepare(outbox, event).await?)]);
        loop {
            match &window[0].1 {
                PublishState::Unconfirmed(_) => {
                    self.publish_round(outbox, &mut window, &[0]).await?
                }
                PublishState::Confirmed | PublishState::Blocked => {
                    self.advance(next.clone());
                    return Ok(DeliveryOutcome::Delivered);
                }
                PublishState::Failed(error) => {
                    let (attempts, error) =
                        (tried.saturating_add(1), self.committer.error_texts.clean(watch, error));
                    return Ok(DeliveryOutcome::Failed { attempts, error });
                }
                PublishState::Unreadable(error) => {
                    return Ok(DeliveryOutcome::Unreadable(error.clone()));
                }
            }
        }
    }

    async fn publish_window(
        &mut self,
        outbox: &OutboxTarget,
        mut window: Window<'_>,
        watch: ErrorWatch,
    ) -> Result<bool, StopReason> {
        while let Some((event, state)) = window.front() {
            if self.progress.queue().full_reason(self.dead_letter_limits()).is_some() {
                return Ok(false);
            }
            let (position, stream) = (EventPosition::of(event), &event.meta.stream);
            let mut next = self.progress.after(position);
            let is_blocked = next.queue().blocks(stream);
            match state {
                PublishState::Confirmed => self.advance(next),
                PublishState::Failed(error) if !is_blocked => {
                    let error = self.committer.error_texts.clean(watch, error);
                    self.dead_letter(event, 1, &error, next).await?
                }
                PublishState::Unreadable(error) if !is_blocked => {
                    return self.pause_at(event, error.clone()).await.map(|_| false);
                }
                PublishState::Unconfirmed(_) if !is_blocked => {
                    self.check_active()?;
                    self.record_if_due().await?;
                    let round = self.next_round(&window);
                    self.publish_round(outbox, &mut window, &round).await?;
                    continue;
                }
                _ => {
                    next.queue_mut().park(stream, position);
                    self.advance(next);
                }
            }
            window.pop_front();
        }
        self.record_if_due().await.map(|()| true)
    }

    /// The indexes of the unconfirmed events that are the first of both their stream and their key.
    fn next_round(&self, window: &Window<'_>) -> Vec<usize> {
        let (mut streams, mut keys, mut round) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for (index, (event, state)) in window.iter().take(WINDOW).enumerate() {
            let stream = &event.meta.stream;
            let is_first = !matches!(state, PublishState::Confirmed) && streams.insert(stream);
            if let PublishState::Unconfirmed(message) = state
                && !self.progress.queue().blocks(stream)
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
        outbox: &OutboxTarget,
        window: &mut Window<'_>,
        round: &[usize],
    ) -> Result<(), StopReason> {
        let Some(publisher) = &mut self.publisher else {
            return self.connect(outbox).await.map(drop);
        };
        let messages = round.iter().filter_map(|&index| match &window[index].1 {
            PublishState::Unconfirmed(message) => Some((**message).clone()),
            _ => None,
        });
        let messages: Vec<_> = messages.collect();
        let results =
            OutboxTarget::publish(&*self.committer.host, &mut **publisher, &messages).await;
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
            outbox.work(&self.committer.supervisor).advanced();
            return Ok(());
        };
        self.publisher = None;
        self.wait_after(outbox, error.to_string()).await
    }

    async fn prepare(
        &self,
        outbox: &OutboxTarget,
        event: &RecordedEvent,
    ) -> Result<PublishState, StopReason> {
        let work = outbox.work(&self.committer.supervisor);
        loop {
            match self.unless_stopped(outbox.message(&work, event)).await? {
                Ok(Some(message)) => return Ok(PublishState::Unconfirmed(Box::new(message))),
                Ok(None) => return Ok(PublishState::Confirmed),
                Err(Unpublishable::Failed(error)) => return Ok(PublishState::Failed(error)),
                Err(Unpublishable::Unreadable(error)) => {
                    return Ok(PublishState::Unreadable(error));
                }
                Err(Unpublishable::NotNow(error)) => self.wait_after(outbox, error).await?,
            }
        }
    }

    /// Makes one attempt to connect. After a failure, waits for the backoff and returns false.
    async fn connect(&mut self, outbox: &OutboxTarget) -> Result<bool, StopReason> {
        match self.unless_stopped(outbox.connect(&*self.committer.host)).await? {
            Ok(publisher) => self.publisher = Some(publisher),
            Err(error) => self.wait_after(outbox, error.to_string()).await?,
        }
        Ok(self.publisher.is_some())
    }

    async fn wait_after(&self, outbox: &OutboxTarget, error: String) -> Result<(), StopReason> {
        let wait = outbox.failed(&outbox.work(&self.committer.supervisor), &error);
        self.unless_stopped(self.committer.host.sleep(wait)).await
    }
}
