//! Publishes the events of an outbox, many at a time, and keeps the order within each stream and each message key.
//!
//! The events of one page of the journal form the *window*. They are published in *rounds*, each of which is one call
//! to the broker. A round has only the first unconfirmed event of each stream and of each key. So neither a rejection
//! nor a broken connection lets an event overtake an earlier one. If the window has `a1`, `a2` and `b1` of the streams
//! `a` and `b`, the first round publishes `a1` and `b1`, and the second round `a2`.
//!
//! Each event in the window has a [`PublishState`]:
//!
//! | from          | when                                              | to            |
//! |---------------|---------------------------------------------------|---------------|
//! | (read)        | the event's stream has a dead letter              | `Blocked`     |
//! | (read)        | the event is mapped to a message                  | `Unconfirmed` |
//! | (read)        | the outbox has no message for the event           | `Confirmed`   |
//! | (read)        | the mapping fails, and is not retried             | `Failed`      |
//! | (read)        | this release cannot decode the event              | `Unreadable`  |
//! | `Unconfirmed` | the broker confirms the message                   | `Confirmed`   |
//! | `Unconfirmed` | the broker rejects the message                    | `Failed`      |
//! | `Unconfirmed` | the broker is unavailable; the outbox reconnects  | `Unconfirmed` |
//!
//! Events leave the window at its front, so the cursor moves in the order of the journal. For a confirmed event,
//! `publish_window` calls `Recorder::advance`, which moves the cursor only in memory. `Recorder::commit` stores it in
//! the journal, in the record `catga.subscriber/NAME/cursor`, where `NAME` is the outbox's name. The [`Recorder`]
//! commits from time to time, and at once with a dead letter. After a failover, the next node continues at the stored
//! cursor, and may repeat some messages.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use catga_broker::{BrokerMessage, PublishError, Publisher};
use catga_vocabulary::RecordedEvent;

use super::target::{OutboxTarget, Unpublishable};
use crate::base::attempt_failure::FailureKind;
use crate::base::error_texts::ErrorWatch;
use crate::base::race::{race, unless};
use crate::base::supervisor::Work;
use crate::base::work_error::WorkError;
use crate::retry::{Next, Policy, Tally, WorkClass, decide};
use crate::subscribers::WINDOW;
use crate::subscribers::cursors::cursor::{EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::delivery::outcome::{DeliveryOutcome, StopReason};
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::run::permanent;
use crate::subscribers::delivery::target::{DeliveryError, SubscriptionTarget};
use crate::subscribers::renames::awaited_events::check_taken;

/// Publishes the events of an outbox while this node is the one that runs it, and keeps the connection to the broker.
pub(crate) struct Publishing<'o> {
    owner: &'o Owner,
    outbox: &'o OutboxTarget,
    /// Set if [`publish_page`](Self::publish_page) has stopped at an event that this release cannot decode: that event,
    /// and the error. The caller takes both, and pauses the outbox.
    pub(crate) unreadable: Option<(RecordedEvent, String)>,
    /// The connection to the broker; `None` before the first connection, and after an outage.
    publisher: Option<Box<dyn Publisher>>,
    /// The size limit of the next round, in events; `None` until the first outage.
    ///
    /// A broker may store a message without confirming it, as RabbitMQ does if one of two queues is full. Each attempt
    /// then adds a copy of every message in the round. So an outage lowers the limit to one event, and each round
    /// without an outage doubles the limit.
    round_max: Option<usize>,
}

/// The events that are read from the journal and not passed by the cursor yet, oldest first.
type Window<'e> = VecDeque<WindowEntry<'e>>;

/// An event in the window.
struct WindowEntry<'e> {
    event: &'e RecordedEvent,
    state: PublishState,
}

/// How far an event in the window has come, and so what happens once it is at the front.
enum PublishState {
    /// The message must be published, for the first time or again.
    Unconfirmed(Box<BrokerMessage>),
    /// The broker has the message, or there is nothing to publish. The cursor passes the event.
    Confirmed,
    /// The event becomes a dead letter with this error.
    Failed(String),
    /// This release cannot decode the event, so the outbox pauses at it.
    Unreadable(String),
    /// The event's stream has a dead letter. The event is *parked*: it waits until the dead letter is published or
    /// discarded.
    Blocked,
}

impl<'o> Publishing<'o> {
    /// Returns `None` if the subscriber of `owner` is not an outbox.
    pub(crate) fn of(owner: &'o Owner) -> Option<Self> {
        let SubscriptionTarget::Outbox(outbox) = &owner.subscription.target else { return None };
        Some(Self { owner, outbox, unreadable: None, publisher: None, round_max: None })
    }

    /// Connects even if there is no event to publish, so that wrong options show in the node's health.
    ///
    /// Returns true if the outbox is connected. After a failure, waits for the backoff and returns false.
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

    /// Publishes those of `events` that are after the cursor. Returns true if the cursor has passed all of them.
    ///
    /// It stops early if there is no room for more dead letters, or at an [unreadable](Self::unreadable) event.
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

            let is_blocked = recorder.progress.queue().blocks(&event.meta.stream);
            let state = if is_blocked { PublishState::Blocked } else { self.map(event).await? };
            let is_unreadable = matches!(state, PublishState::Unreadable(_));
            window.push_back(WindowEntry { event, state });

            // The outbox is going to pause at this event, so only the events before it are published.
            if is_unreadable {
                self.publish_window(recorder, window, watch).await?;
                return Ok(false);
            }
        }
        self.publish_window(recorder, window, watch).await
    }

    /// Publishes a single event: a dead letter that is retried, or an event that was parked behind a dead letter. On
    /// success, `next` becomes the progress of the outbox.
    pub(crate) async fn publish_one(
        &mut self,
        recorder: &mut Recorder<'_>,
        event: &RecordedEvent,
        next: SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let watch = self.owner.commands.node.error_texts.watch();
        let state = self.map(event).await?;
        let mut window = Window::new();
        window.push_back(WindowEntry { event, state });

        // An outage leaves the event unconfirmed, so the round repeats until the broker answers.
        loop {
            match &window[0].state {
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
                    let error = WorkError::plain(error);
                    return Ok(DeliveryOutcome::Failed(DeliveryError::Unreadable(error)));
                }
            }
        }
    }

    /// Empties `window` from the front, and publishes a round whenever the first event is unconfirmed. Returns true if
    /// the cursor has passed all events.
    async fn publish_window(
        &mut self,
        recorder: &mut Recorder<'_>,
        mut window: Window<'_>,
        watch: ErrorWatch,
    ) -> Result<bool, StopReason> {
        while let Some(WindowEntry { event, state }) = window.front() {
            // Stop if the queue of dead letters is full, since this event may need a place in it.
            if recorder.full_reason().is_some() {
                return Ok(false);
            }

            let position = EventPosition::of(event);
            // An earlier event of this window may have become a dead letter since the window was filled.
            let is_blocked = recorder.progress.queue().blocks(&event.meta.stream);
            match state {
                PublishState::Confirmed => recorder.advance(recorder.progress.after(position)),
                PublishState::Failed(error) if !is_blocked => {
                    let error = self.owner.commands.node.error_texts.clean(watch, error);
                    let attempts = 1;
                    let next = recorder.progress.after(position);
                    recorder.dead_letter(event, attempts, &error, next).await?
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
                    // The event stays at the front, since the round may have left it unconfirmed.
                    continue;
                }
                // The event's stream has a dead letter.
                _ => recorder.park(event, ProcessedRange::through(event)),
            }
            window.pop_front();
        }

        recorder.record_if_due().await?;
        Ok(true)
    }

    /// Chooses the unconfirmed events that wait for no earlier event of their stream or of their key. Returns their
    /// indexes in `window`.
    fn next_round(recorder: &Recorder<'_>, window: &Window<'_>) -> Vec<usize> {
        let mut busy_streams = BTreeSet::new();
        let mut busy_keys = BTreeSet::new();
        let mut round = Vec::new();
        for (index, WindowEntry { event, state }) in window.iter().take(WINDOW).enumerate() {
            if matches!(state, PublishState::Confirmed) {
                continue;
            }

            // A failed event holds back its stream too, since it is about to become a dead letter.
            let stream = &event.meta.stream;
            let is_first_of_stream = busy_streams.insert(stream);

            let PublishState::Unconfirmed(message) = state else { continue };
            // Leave out an event that will be parked, without marking its key as busy: a dead letter blocks only its
            // own stream, and not other streams that use the same message key.
            if recorder.progress.queue().blocks(stream) {
                continue;
            }

            let is_first_of_key = message.key.as_ref().is_none_or(|key| busy_keys.insert(key));
            if is_first_of_stream && is_first_of_key {
                round.push(index);
            }
        }
        round
    }

    /// Makes one attempt to publish the events at the indexes `round`, and updates their states. After an outage, drops
    /// the connection and waits for the backoff.
    async fn publish_round(
        &mut self,
        window: &mut Window<'_>,
        round: &[usize],
    ) -> Result<(), StopReason> {
        self.owner.check_not_draining()?;
        let Some(publisher) = &mut self.publisher else {
            // The events stay unconfirmed, so the caller repeats the round.
            return self.connect().await.map(drop);
        };

        let message_at = |&index: &usize| match &window[index].state {
            PublishState::Unconfirmed(message) => Some(BrokerMessage::clone(message)),
            _ => None,
        };
        let messages: Vec<_> = round.iter().filter_map(message_at).collect();
        let results = OutboxTarget::publish(self.owner.host(), &mut **publisher, &messages).await;

        let mut outage = None;
        for (&index, result) in round.iter().zip(results) {
            match result {
                Ok(()) => window[index].state = PublishState::Confirmed,
                Err(PublishError::Rejected(why)) => {
                    let error = format!("the broker rejects it: {why}");
                    window[index].state = PublishState::Failed(error);
                }
                Err(PublishError::Unavailable(error)) => outage = Some(error),
            }
        }

        if let Some(error) = outage {
            self.publisher = None;
            self.round_max = Some(1);
            return self.back_off(error.to_string()).await;
        }
        self.work().advanced();
        self.round_max = self.round_max.map(|round_max| WINDOW.min(round_max * 2));
        Ok(())
    }

    /// Maps `event` to its message, and returns the state in which it enters the window.
    ///
    /// After a retryable fault the mapping runs again, while all later events wait.
    async fn map(&mut self, event: &RecordedEvent) -> Result<PublishState, StopReason> {
        match check_taken(&self.owner.subscription, event) {
            Ok(()) => {}
            Err(DeliveryError::Unreadable(error)) => {
                return Ok(PublishState::Unreadable(error.text));
            }
            Err(mut other) => return Ok(PublishState::Failed(other.error_mut().text.clone())),
        }

        let work = self.work();
        let host = self.owner.host();
        let policy = Policy::new(WorkClass::Bridge, None, &self.owner.commands.node.limits);
        let mut tally = Tally::default();
        let mut retried = None;
        loop {
            let mapped = race(self.owner.stopped(), self.outbox.message_of(&work, event)).await?;
            let error = match mapped {
                Ok(Some(message)) => return Ok(PublishState::Unconfirmed(Box::new(message))),
                Ok(None) => return Ok(PublishState::Confirmed),
                Err(Unpublishable::Failed(error)) => return Ok(PublishState::Failed(error)),
                Err(Unpublishable::Unreadable(error)) => {
                    return Ok(PublishState::Unreadable(error));
                }
                Err(Unpublishable::Retryable(error)) => error,
            };

            let retried = retried.get_or_insert_with(|| self.outbox.monitor.begin_retries());
            let kind = if retried.is_skipped() {
                FailureKind::Permanent
            } else {
                FailureKind::Postponed(Duration::ZERO)
            };
            let now = host.now();
            let (Next::Postponed(wait) | Next::Retry(wait)) =
                decide(&policy, &mut tally, kind, error.hints, now, host.random())
            else {
                return Ok(PublishState::Failed(error.text));
            };
            self.back_off(error.text).await?;
            let due = retried.wait_until(host, now.saturating_add(wait));
            race(self.owner.stopped(), unless(self.owner.subscription.woken(), due)).await?;
        }
    }

    /// Makes one attempt to connect, and returns true on success. After a failure, waits for the backoff.
    async fn connect(&mut self) -> Result<bool, StopReason> {
        match race(self.owner.stopped(), self.outbox.connect(self.owner.host())).await? {
            Ok(publisher) => self.publisher = Some(publisher),
            Err(error) => self.back_off(error.to_string()).await?,
        }
        Ok(self.publisher.is_some())
    }

    /// Reports `error` as an outage, and waits until the next attempt is due.
    async fn back_off(&mut self, error: String) -> Result<(), StopReason> {
        let wait = self.outbox.report_outage(&self.work(), &error);
        self.owner.sleep(wait).await
    }

    fn work(&self) -> Work {
        self.outbox.work(&self.owner.commands.node.supervisor)
    }
}
