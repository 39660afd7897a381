//! Delivers the events of the journal to a subscriber with `each = "node"`, one at a time and in order.
//!
//! Every node runs this loop, with a cursor of its own. Such a subscriber has no dead letters, so a failing event holds
//! up all later ones. What follows an attempt depends on its result:
//!
//! | result of the attempt                             | next step                                               |
//! |---------------------------------------------------|---------------------------------------------------------|
//! | success                                           | the cursor moves past the event                         |
//! | failure, with attempts left                       | a retry after a backoff                                 |
//! | postponed, as during an outage of a called system | a retry after a wait; the attempt does not count        |
//! | failure of the last attempt, or a permanent one   | a pause, until an operator resumes or skips the event   |

use std::convert::Infallible;

use catga_journal::Filter;
use catga_vocabulary::{Offset, RecordedEvent};

use crate::base::forgotten::ForgottenEvents;
use crate::base::race::{race, unless};
use crate::base::supervisor::Work;
use crate::base::work_error::WorkError;
use crate::command::Commands;
use crate::read_models::projections::is_outage_of_reads;
use crate::retry::Next;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::delivery::pause::{HELD, resting};
use crate::subscribers::delivery::target::{DeliveryError, DeliveryOrigin};
use crate::subscribers::renames::awaited_events::{check_taken, read_events};
use crate::subscribers::{DRAINING, PAGE, Subscription};

/// The subscriber must stop, because the node is shutting down or the journal has closed.
struct Stopped;

/// A running subscriber with `each = "node"`.
pub(crate) struct NodeSubscriber<'a> {
    subscription: &'a Subscription,
    commands: &'a Commands,
    /// Reports progress and failures to the supervisor.
    work: Work,
}

impl<'a> NodeSubscriber<'a> {
    /// Delivers events in order until the node drains or the journal closes. `now` is the head of the
    /// journal when the node started.
    pub(crate) async fn run(subscription: &'a Subscription, commands: &'a Commands, now: Offset) {
        let subscriber = Self { subscription, commands, work: subscription.work(&commands.node) };
        let Err(Stopped) = subscriber.deliver_until_stopped(now).await;
    }

    /// Reads the journal page by page, and delivers the events of each page.
    async fn deliver_until_stopped(&self, now: Offset) -> Result<Infallible, Stopped> {
        let Self { subscription, commands, work } = self;
        let host = &*commands.node.host;
        let journal = &*commands.node.journal;
        // The subscriber's own cursor comes first, and then those of its past names.
        let stored_cursors = subscription.node_cursors();
        let mut cursor = self.first_cursor(now).await?;
        let filter = Filter::Names(subscription.events);
        let mut miss_check = commands.node.misses.check_for_reader("subscriber", subscription.name);
        let forgotten = ForgottenEvents::of(subscription.categories);
        'pages: loop {
            // An operator may have given this subscriber the cursor of another one (a *handover*, as after a rename).
            // If so, continue at that cursor.
            let inherited = stored_cursors.first().and_then(|own| own.take_inherited());
            cursor = inherited.unwrap_or(cursor);
            subscription.status.lock().cursor = cursor.upto;

            // Wait for the next effect. If the subscriber has caught up with the journal, `resting` tells the
            // supervisor that no work is due, so that the wait does not count as a stall.
            journal.note_reader();
            let next_effect = journal.applied().reach(cursor.upto.next());
            let wait = unless(subscription.resumed.notified(), next_effect);
            let has_next_effect = if journal.applied().get() > cursor.upto {
                race(self.stopped(), wait).await?
            } else {
                race(self.stopped(), resting(work, wait)).await?
            };
            match has_next_effect {
                Some(true) => work.set_waiting(true),
                // The journal has closed.
                Some(false) => return Err(Stopped),
                // `resumed` has ended the wait, as it does after a handover.
                None => continue,
            }

            match read_events(subscription, commands, cursor.upto, false, PAGE).await {
                Ok(page) => {
                    // Pauses if retention has forgotten events of this page before they were delivered.
                    let wants = |event: &RecordedEvent| {
                        filter.wants(&event.name) && !cursor.is_past(EventPosition::of(event))
                    };
                    let range = (cursor.upto, page.upto);
                    let may_be_own =
                        async { forgotten.any(journal, range, &wants).await.unwrap_or(true) };
                    let missed =
                        miss_check.subscribed_page(&commands.node, range, &wants, may_be_own);
                    if let Some(why) = missed.await {
                        race(self.stopped(), subscription.pause(work, why)).await?;
                        continue;
                    }

                    for event in &page.events {
                        let position = EventPosition::of(event);
                        // The cursor may be in the middle of the page's first effect.
                        if cursor.is_past(position) {
                            continue;
                        }
                        // Before delivering, move the stored cursors past the effects before this event. The delivery
                        // may pause for long, and retention may forget those effects meanwhile. A restart from the old
                        // cursors would then report them as missed.
                        let previous_effect = Cursor::after(position).upto;
                        if previous_effect > cursor.upto {
                            self.skip_stored_cursors_to(previous_effect);
                        }

                        self.deliver_or_pause(event).await?;
                        work.advanced();
                        cursor = Cursor::after(position);
                        subscription.status.lock().cursor = cursor.upto;
                        if !stored_cursors.iter().all(|stored| stored.advance(cursor)) {
                            // A handover has replaced the cursor during the delivery, so this page is obsolete.
                            continue 'pages;
                        }
                    }

                    cursor = Cursor::at(page.upto);
                    work.advanced();
                    self.skip_stored_cursors_to(page.upto);
                }
                // An outage ends by itself, so the read is retried. Any other fault needs an operator.
                Err(fault) if is_outage_of_reads(&fault) => {
                    race(self.stopped(), host.sleep(work.failed(&fault))).await?;
                }
                Err(fault) => {
                    race(self.stopped(), subscription.pause(work, fault.to_string())).await?
                }
            }
        }
    }

    /// Moves all stored cursors to `upto`, past effects that have no event for the subscriber.
    fn skip_stored_cursors_to(&self, upto: Offset) {
        for stored in self.subscription.node_cursors() {
            stored.skip_to(upto);
        }
    }

    /// The cursor at which the deliveries begin. It is the earliest stored cursor that a method of the subscriber uses.
    /// A method uses the cursor of its `past_name` if the node has one, and otherwise the subscriber's own. If the node
    /// stores no cursors, the subscriber begins as a new one.
    ///
    /// For each stored cursor that is unusable, this first pauses until an operator resumes the subscriber.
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
                // If a handover has ended the pause, this changes nothing, and the inherited cursor stays.
                stored.advance(beginning);
            }
        }

        let methods = subscription.methods().iter();
        let in_use = methods.filter_map(|method| subscription.node_cursor_of(method.past_name));
        let earliest = in_use.filter_map(|stored| stored.get().ok()).min();
        Ok(earliest.unwrap_or(beginning))
    }

    /// Delivers one event, and returns once it is processed or an operator has skipped it.
    ///
    /// A failed attempt is retried with backoff. After the last attempt the subscriber pauses, and a resume gives the
    /// event a full set of attempts again.
    async fn deliver_or_pause(&self, event: &RecordedEvent) -> Result<(), Stopped> {
        let Self { subscription, commands, work } = self;
        let host = &*commands.node.host;

        let Some(origin) = self.origin_if_due(event) else { return Ok(()) };

        let mut failed = 0;
        loop {
            let attempt = failed + 1;
            if subscription.is_paused_by_operator(commands) {
                race(self.stopped(), subscription.until_resumed(commands, work)).await?;
            }
            let interruptions_seen = subscription.interruptions.get();
            if interruptions_seen >= DRAINING {
                // The node is shutting down, so no further attempt begins.
                return Err(Stopped);
            }

            // The wait for a retry ends early at a shutdown, at an operator's pause, or at a request to retry at once.
            let interrupted = || subscription.interruptions.reach(interruptions_seen.next());
            let sleep =
                |wait| unless(interrupted(), unless(subscription.woken(), host.sleep(wait)));

            let delivery = async move {
                check_taken(subscription, event)?;
                let Some(target) = subscription.target_of(event)? else { return Ok(()) };
                let event = commands.streams.tenants.with_owner(event).await?;
                target.deliver(&commands.node, &event, origin, attempt, None).await
            };
            let delivered = if commands.node.supervisor.is_in_safe_mode() {
                // The node was started with its jobs on hold, so the subscriber pauses without an attempt.
                Err(DeliveryError::Permanent(WorkError::plain(HELD)))
            } else {
                subscription.attempt(commands, work, event, attempt, delivery).await
            };

            let (next, error) = match delivered {
                Ok(()) => {
                    subscription.running();
                    return Ok(());
                }
                Err(DeliveryError::Failed(error)) => self.after_failure(&mut failed, error),
                Err(DeliveryError::Postponed { error, wait, .. }) => (Next::Postponed(wait), error),
                Err(DeliveryError::Permanent(error) | DeliveryError::Unreadable(error)) => {
                    (Next::DeadLetter, error)
                }
            };
            let is_skipped = match next {
                Next::Retry(wait) => {
                    subscription.retrying(event, attempt, &error.text);
                    sleep(wait).await;
                    false
                }
                Next::Postponed(wait) => {
                    let postponed = subscription.postpone(failed, &error.text, sleep(wait));
                    let is_skipped = race(self.stopped(), postponed).await?;
                    if is_skipped {
                        subscription.running();
                    }
                    is_skipped
                }
                Next::DeadLetter => {
                    failed = 0;
                    race(self.stopped(), subscription.pause_at(work, event, &error.text)).await?
                }
            };
            if is_skipped {
                return Ok(());
            }
        }
    }

    /// The origin from which the idempotency key of `event` derives. `None` if the event was delivered already.
    fn origin_if_due(&self, event: &RecordedEvent) -> Option<DeliveryOrigin> {
        let subscription = &self.subscription;

        // Skip the event if its method has already processed it. A method with a `past_name` may have a cursor of its
        // own, and the subscriber reads from the earliest cursor of all methods.
        let past_name = subscription.past_name_of(event);
        let stored = subscription.node_cursor_of(past_name);
        let method_cursor = stored.and_then(|stored| stored.get().ok());
        if method_cursor.is_some_and(|cursor| cursor.is_past(EventPosition::of(event))) {
            return None;
        }

        // Before a handover or a rename, the event may have been attempted under another subscriber name. Derive the
        // idempotency key from that name, so that the key stays the same.
        let former_name = stored.and_then(|stored| stored.former_name_of(event));
        let key_name = former_name.or(past_name).unwrap_or(subscription.name);
        Some(DeliveryOrigin { name: key_name, incarnation: subscription.origin(event) })
    }

    /// Decides what follows a transient `error`, and returns that with the error to report. All later events wait for
    /// this one, so the supervisor treats each retry like an outage.
    fn after_failure(&self, failed: &mut u32, mut error: WorkError) -> (Next, WorkError) {
        let mut next = self.subscription.after_failure(&self.commands.node, failed, error.hints);
        match &mut next {
            Next::Postponed(wait) => *wait = self.work.failed(&error).max(*wait),
            Next::Retry(_) => _ = self.work.failed(&error),
            Next::DeadLetter => {
                error.text = format!("it failed {failed} times; last error: {error}")
            }
        }
        (next, error)
    }

    /// Ready once the node is shutting down.
    async fn stopped(&self) -> Stopped {
        self.subscription.interruptions.reach(DRAINING).await;
        Stopped
    }
}
