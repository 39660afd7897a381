//! A subscriber with `each = "node"`: each node delivers all events and has a cursor of its own.

use std::convert::Infallible;
use std::sync::Arc;

use catga_core::{Offset, RecordedEvent, SubscriberError};
use catga_journal::Filter;

use super::cursor::{Cursor, EventPosition};
use super::delivery_target::{DeliveryError, SubscriptionTarget};
use super::owner::EndedGuard;
use super::pause::{HELD, resting};
use super::{PAGE, SIGNALLED, Subscription};
use crate::base::race::unless;
use crate::base::supervisor::{BACKOFF, Work};
use crate::command::commit::Committer;
use crate::read::projector::is_retried_read;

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
        let (work, stored) = (&self.work(committer), self.node_cursor.get());
        let mut cursor = self.first_cursor(work, now).await?;
        let filter = Filter::Names(self.events);
        let mut check = committer.misses.check_of("subscriber", self.name);
        'pages: loop {
            cursor = stored.and_then(|stored| stored.take_inherited()).unwrap_or(cursor);
            self.set(|status| status.cursor = cursor.upto);
            let more = unless(self.resumed.notified(), journal.applied().reach(cursor.upto.next()));
            let is_open = match journal.applied().get() > cursor.upto {
                true => self.unless_draining(more).await?,
                false => self.unless_draining(resting(work, more)).await?,
            };
            match is_open {
                Some(true) => work.set_waiting(true),
                Some(false) => return Err(Stopped),
                None => continue,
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
                        self.deliver_or_pause((committer, work), event).await?;
                        work.advanced();
                        cursor = Cursor::after(position);
                        self.set(|status| status.cursor = cursor.upto);
                        if stored.is_some_and(|stored| !stored.advance(cursor)) {
                            continue 'pages;
                        }
                    }
                    cursor = Cursor::at(page.upto);
                    work.advanced();
                    if let Some(stored) = stored {
                        stored.skip_to(page.upto);
                    }
                }
                Err(fault) if is_retried_read(&fault) => {
                    self.unless_draining(host.sleep(work.failed(&fault))).await?;
                }
                Err(fault) => self.unless_draining(self.pause(work, fault.to_string())).await?,
            }
        }
    }

    /// The stored cursor, or the initial cursor if the node stores none.
    async fn first_cursor(&self, work: &Work, now: Offset) -> Result<Cursor, Stopped> {
        let beginning = self.beginning(now);
        let Some(stored) = self.node_cursor.get() else { return Ok(beginning) };
        match stored.get() {
            Ok(cursor) => Ok(cursor),
            Err(error) => {
                let begins = match beginning.upto {
                    Offset::ZERO => "the first event of the journal",
                    _ => "the events since this start of the node",
                };
                let why = format!(
                    "its cursor is unusable, so it is unknown which events it has processed; \
                     once resumed, it begins with {begins}: {error}"
                );
                self.unless_draining(self.pause(work, why)).await?;
                stored.advance(beginning);
                Ok(beginning)
            }
        }
    }

    /// Delivers one event. Retries with backoff, and pauses after the last attempt until the subscriber is
    /// resumed or the event is skipped.
    async fn deliver_or_pause(
        &self,
        (committer, work): (&Committer, &Work),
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
            let delivery = target.deliver(event, attempt, None);
            let delivered = match committer.supervisor.is_held() {
                true => Err(DeliveryError::Permanent(SubscriberError::new(HELD))),
                false => self.attempt((committer, work), (event, attempt), delivery).await,
            };
            let why = match delivered {
                Ok(()) => {
                    self.running();
                    return Ok(());
                }
                Err(DeliveryError::Failed(error)) if attempt < attempts => {
                    self.retrying(event, attempt, error.reason());
                    // All later events wait, as during an outage.
                    work.failed(&error);
                    self.unless_draining(host.sleep(BACKOFF.delay(attempt - 1, host.random())))
                        .await?;
                    attempt += 1;
                    continue;
                }
                Err(DeliveryError::Postponed(error, wait)) => {
                    self.postponed(attempt, &error, wait);
                    self.unless_draining(host.sleep(wait)).await?;
                    continue;
                }
                Err(DeliveryError::Failed(error)) => {
                    format!("it failed {attempt} times; last error: {error}")
                }
                Err(DeliveryError::Permanent(error)) => error.to_string(),
                Err(DeliveryError::Unreadable(error)) => error,
            };
            if self.unless_draining(self.pause_at(work, event, &why)).await? {
                return Ok(());
            }
            attempt = 1;
        }
    }

    async fn unless_draining<T>(&self, future: impl Future<Output = T>) -> Result<T, Stopped> {
        unless(self.draining.reach(SIGNALLED), future).await.ok_or(Stopped)
    }
}
