//! A subscriber with `each = "node"`: each node delivers all events and has a cursor of its own.

use std::convert::Infallible;

use catga_core::{Offset, RecordedEvent};
use catga_journal::Filter;

use crate::base::error_marks::Marks;
use crate::base::race::{race, unless};
use crate::base::supervisor::{BACKOFF, Work};
use crate::command::Commands;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::delivery::pause::{HELD, resting};
use crate::subscribers::delivery::target::DeliveryError;
use crate::subscribers::{DRAINING, PAGE, Subscription};
use crate::views::projections::is_outage_of_reads;
use crate::views::provenance::ForgottenEvents;

/// The node drains, or the journal has closed.
struct Stopped;

pub(crate) struct NodeSubscriber<'a> {
    subscription: &'a Subscription,
    commands: &'a Commands,
    work: Work,
}

impl<'a> NodeSubscriber<'a> {
    /// Delivers events in order until the node drains or the journal closes. `now` is the head of the
    /// journal when the node started.
    pub(crate) async fn run(subscription: &'a Subscription, commands: &'a Commands, now: Offset) {
        let subscriber = Self { subscription, commands, work: subscription.work(commands) };
        let Err(Stopped) = subscriber.deliver_until_stopped(now).await;
    }

    async fn deliver_until_stopped(&self, now: Offset) -> Result<Infallible, Stopped> {
        let Self { subscription, commands, work } = self;
        let host = &*commands.node.host;
        let journal = &*commands.node.journal;
        let stored = subscription.node_cursors();
        let mut cursor = self.first_cursor(now).await?;
        let filter = Filter::Names(subscription.events);
        let mut check = commands.node.misses.check_of("subscriber", subscription.name);
        let forgotten = ForgottenEvents::of(subscription.categories);
        'pages: loop {
            cursor = stored.first().and_then(|stored| stored.take_inherited()).unwrap_or(cursor);
            subscription.status.lock().cursor = cursor.upto;
            let effect = journal.applied().reach(cursor.upto.next());
            let more = unless(subscription.resumed.notified(), effect);
            let is_open = match journal.applied().get() > cursor.upto {
                true => race(self.stopped(), more).await?,
                false => race(self.stopped(), resting(work, more)).await?,
            };
            match is_open {
                Some(true) => work.set_waiting(true),
                Some(false) => return Err(Stopped),
                None => continue,
            }
            match commands.releases.page(journal, cursor.upto, &filter, PAGE).await {
                Ok(page) => {
                    let wants = |event: &RecordedEvent| {
                        filter.wants(&event.name) && !cursor.is_past(EventPosition::of(event))
                    };
                    let range = (cursor.upto, page.upto);
                    let may_be_own =
                        async { forgotten.any(journal, range, &wants).await.unwrap_or(true) };
                    check.subscribed_page(&commands.node, range, &wants, may_be_own).await;
                    for event in &page.events {
                        let position = EventPosition::of(event);
                        if cursor.is_past(position) {
                            continue;
                        }
                        // The effects before it may be forgotten during a pause.
                        let before = Cursor::after(position).upto;
                        if before > cursor.upto {
                            stored.iter().for_each(|it| it.skip_to(before));
                        }
                        self.deliver_or_pause(event).await?;
                        work.advanced();
                        cursor = Cursor::after(position);
                        subscription.status.lock().cursor = cursor.upto;
                        if !stored.iter().all(|it| it.advance(cursor)) {
                            continue 'pages;
                        }
                    }
                    cursor = Cursor::at(page.upto);
                    work.advanced();
                    stored.iter().for_each(|it| it.skip_to(page.upto));
                }
                Err(fault) if is_outage_of_reads(&fault) => {
                    race(self.stopped(), host.sleep(work.failed(&fault))).await?;
                }
                Err(fault) => {
                    race(self.stopped(), subscription.pause(work, fault.to_string())).await?
                }
            }
        }
    }

    /// The earliest stored cursor of a method, or the initial cursor if the node stores none.
    async fn first_cursor(&self, now: Offset) -> Result<Cursor, Stopped> {
        let Self { subscription, work, .. } = self;
        let beginning = subscription.beginning(now);
        for stored in subscription.node_cursors() {
            if let Err(error) = stored.get() {
                let begins = match beginning.upto {
                    Offset::ZERO => "the first event of the journal",
                    _ => "the events since this start of the node",
                };
                let why = format!(
                    "its cursor is unusable, so it is unknown which events it has processed; \
                     once resumed, it begins with {begins}: {error}"
                );
                race(self.stopped(), subscription.pause(work, why)).await?;
                stored.advance(beginning);
            }
        }
        let methods = subscription.methods().iter();
        let stored = methods.filter_map(|it| subscription.node_cursor_of(it.past_name)?.get().ok());
        Ok(stored.min().unwrap_or(beginning))
    }

    /// Delivers one event. Retries with backoff, and pauses after the last attempt until the subscriber is
    /// resumed or the event is skipped.
    async fn deliver_or_pause(&self, event: &RecordedEvent) -> Result<(), Stopped> {
        let Self { subscription, commands, work } = self;
        let host = &*commands.node.host;
        let attempts = commands.node.limits.delivery_attempts;
        let past_name = subscription.past_name_of(event);
        let stored = subscription.node_cursor_of(past_name);
        if stored.is_some_and(|it| it.get().is_ok_and(|it| it.is_past(EventPosition::of(event)))) {
            return Ok(());
        }
        let name = stored.and_then(|it| it.former_name_of(event)).or(past_name);
        let origin = (name.unwrap_or(subscription.name), subscription.origin(event));
        let mut attempt = 1;
        loop {
            if subscription.is_paused_by_operator(commands) {
                race(self.stopped(), subscription.until_resumed(commands, work)).await?;
            }
            let seen = subscription.interruptions.get();
            if seen >= DRAINING {
                return Err(Stopped);
            }
            let interrupted = || subscription.interruptions.reach(seen.next());
            let sleep =
                |wait| unless(interrupted(), unless(subscription.woken(), host.sleep(wait)));
            let delivery = async move {
                let Some(target) = subscription.target_of(event)? else { return Ok(()) };
                target.deliver(event, origin, attempt, None).await
            };
            let delivered = match commands.node.supervisor.is_held() {
                true => Err(DeliveryError::Permanent(HELD.to_owned())),
                false => subscription.attempt((commands, work), (event, attempt), delivery).await,
            };
            let delivered = delivered.map_err(|error| match error {
                DeliveryError::Failed(error) if Marks::of(&error).outage().is_some() => {
                    let wait = work.failed(&error).max(Marks::of(&error).wait);
                    DeliveryError::Postponed { error, wait, has_called: false }
                }
                error => error,
            });
            let why = match delivered {
                Ok(()) => {
                    subscription.running();
                    return Ok(());
                }
                Err(DeliveryError::Failed(error)) if attempt < attempts => {
                    subscription.retrying(event, attempt, &error);
                    // All later events wait, as during an outage.
                    work.failed(&error);
                    let wait = BACKOFF.delay(attempt - 1, host.random());
                    sleep(wait.max(Marks::of(&error).wait)).await;
                    attempt += 1;
                    continue;
                }
                Err(DeliveryError::Postponed { error, wait, .. }) => {
                    let postponed = subscription.postpone(attempt - 1, &error, sleep(wait));
                    if race(self.stopped(), postponed).await? {
                        subscription.running();
                        return Ok(());
                    }
                    continue;
                }
                Err(DeliveryError::Failed(error)) => {
                    format!("it failed {attempt} times; last error: {error}")
                }
                Err(DeliveryError::Permanent(error) | DeliveryError::Unreadable(error)) => error,
            };
            if race(self.stopped(), subscription.pause_at(work, event, &why)).await? {
                return Ok(());
            }
            attempt = 1;
        }
    }

    async fn stopped(&self) -> Stopped {
        self.subscription.interruptions.reach(DRAINING).await;
        Stopped
    }
}
