//! A subscriber with `each = "node"`: each node delivers all events and has a cursor of its own.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use catga_core::{Offset, RecordedEvent};
use catga_journal::Filter;
use futures_util::future::{Either, select};

use super::cursor::{Cursor, EventPosition};
use super::delivery_target::{BACKOFF, DeliveryError, SubscriptionTarget};
use super::owner::EndedGuard;
use super::{PAGE, SIGNALLED, Subscription};
use crate::SubscriberState;
use crate::commit::Committer;
use crate::projector::{HISTORY_RETRY_WAIT, is_retried_read};

/// The node drains, or the journal has closed.
struct Stopped;

impl Subscription {
    /// Delivers events in order until the node drains or the journal closes. `now` is the head of the
    /// journal when the node started.
    pub(super) async fn run_node_subscriber(
        self: Arc<Self>,
        committer: Arc<Committer>,
        now: Offset,
    ) {
        let _ended = EndedGuard(&self);
        let Err(Stopped) = self.deliver_until_stopped(&committer, now).await;
    }

    async fn deliver_until_stopped(
        &self,
        committer: &Committer,
        now: Offset,
    ) -> Result<Infallible, Stopped> {
        let (host, journal) = (&*committer.host, &*committer.journal);
        let mut cursor = self.first_cursor(now).await?;
        let filter = Filter::Names(self.events);
        let mut check = committer.misses.check_of("subscriber", self.name);
        loop {
            self.set(|status| status.cursor = cursor.upto);
            // After a loss of power the cursor of a follower may be ahead of its journal, until the leader has
            // sent the missing entries.
            if !self.unless_draining(journal.applied().reach(cursor.upto.next())).await? {
                return Err(Stopped);
            }
            match committer.releases.page(journal, cursor.upto, &filter, PAGE).await {
                Ok(page) => {
                    let wants = |event: &RecordedEvent| {
                        filter.wants(&event.name) && !cursor.is_past(EventPosition::of(event))
                    };
                    check.selected_page(journal, (cursor.upto, page.upto), None, &wants).await;
                    for event in &page.events {
                        let position = EventPosition::of(event);
                        if cursor.is_past(position) {
                            continue;
                        }
                        self.deliver_or_pause(committer, event).await?;
                        cursor = Cursor::after(position);
                        self.set(|status| status.cursor = cursor.upto);
                        if let Some(stored) = self.node_cursor.get() {
                            stored.advance(cursor);
                        }
                    }
                    cursor = Cursor::at(page.upto);
                    if let Some(stored) = self.node_cursor.get() {
                        stored.skip_to(page.upto);
                    }
                }
                Err(fault) if is_retried_read(&fault) => {
                    self.unless_draining(host.sleep(HISTORY_RETRY_WAIT)).await?;
                }
                Err(fault) => self.pause(fault.to_string()).await?,
            }
        }
    }

    /// The stored cursor, or the initial cursor if the node stores none.
    async fn first_cursor(&self, now: Offset) -> Result<Cursor, Stopped> {
        let beginning = self.beginning(now);
        let Some(stored) = self.node_cursor.get() else { return Ok(beginning) };
        match stored.get() {
            Ok(cursor) => Ok(cursor),
            Err(error) => {
                let begins = match beginning.upto {
                    Offset::ZERO => "the first event of the journal",
                    _ => "the events since this start of the node",
                };
                self.pause(format!(
                    "its cursor is unreadable, so it is unknown which events it has processed; \
                     once resumed, it begins with {begins}: {error}"
                ))
                .await?;
                stored.advance(beginning);
                Ok(beginning)
            }
        }
    }

    /// Delivers one event. Retries with backoff, and pauses after the last attempt until the subscriber is
    /// resumed.
    async fn deliver_or_pause(
        &self,
        committer: &Committer,
        event: &RecordedEvent,
    ) -> Result<(), Stopped> {
        let (host, attempts) = (&*committer.host, committer.limits.delivery_attempts);
        let SubscriptionTarget::Subscriber(target) = &self.target else {
            unreachable!("a bridge has one owner in the cluster")
        };
        let mut attempt = 1;
        loop {
            if self.draining.get() >= SIGNALLED {
                return Err(Stopped);
            }
            match self
                .traced(committer, (event, attempt), target.deliver(event, attempt, None))
                .await
            {
                Ok(()) => {
                    self.set(|status| status.state = SubscriberState::Running);
                    return Ok(());
                }
                Err(DeliveryError::Failed(error)) if attempt < attempts => {
                    self.retrying(event, attempt, error.reason());
                    self.unless_draining(host.sleep(BACKOFF.delay(attempt - 1, host.random())))
                        .await?;
                    attempt += 1;
                }
                Err(DeliveryError::Failed(error)) => {
                    self.pause(format!("it failed {attempt} times; last error: {error}")).await?;
                    attempt = 1;
                }
                Err(DeliveryError::Postponed(error, wait)) => {
                    self.postponed(attempt, &error, wait);
                    self.unless_draining(host.sleep(wait)).await?;
                }
                Err(DeliveryError::Unreadable(error)) => {
                    self.pause(error).await?;
                    attempt = 1;
                }
            }
        }
    }

    async fn pause(&self, error: String) -> Result<(), Stopped> {
        self.paused(error);
        self.unless_draining(self.resumed.notified()).await?;
        self.set(|status| status.state = SubscriberState::Running);
        Ok(())
    }

    async fn unless_draining<T>(&self, future: impl Future<Output = T>) -> Result<T, Stopped> {
        match select(pin!(self.draining.reach(SIGNALLED)), pin!(future)).await {
            Either::Left(_) => Err(Stopped),
            Either::Right((output, _)) => Ok(output),
        }
    }
}
