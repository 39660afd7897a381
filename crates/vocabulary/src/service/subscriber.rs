//! The trait of subscribers, its options, and the delivery of one event. [`error`] has the error of a subscriber.

pub(super) mod error;

use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{Event, EventMeta, Position, Retry, Scope, SubscriberError, Tx};

/// Processes the events of one type after they are recorded or published.
///
/// Recorded events are delivered at least once, and those of one stream in order. Pass
/// [`Delivery::idempotency_key`] to external systems. An ephemeral event is delivered once, while its publisher waits.
/// `#[subscriber(name = "…", each = "node", from = "now")]` on a method of a service implements this.
/// Those of one service with the same [name](Self::NAME) are one subscriber, which gets their events in one order.
///
/// # Each node
///
/// With [`Each::Node`], every node delivers every event and stores the cursor on its own disk. After a clean
/// shutdown no event is delivered again. After a crash of the process the events of the last milliseconds
/// are, and after a loss of power those of the last second or two. Without a stored cursor the subscriber
/// [begins anew](Self::FROM): on a node with an empty directory or one restored from a backup, and at each
/// start of a node with a journal in memory.
///
/// # Cluster
///
/// With [`Each::Cluster`], the leader owns the subscriber, and the journal stores the cursor. Deliveries may
/// record events with a [`Tx`]. These are committed exactly once, in one effect with the move of
/// the cursor, on condition that the cursor is unchanged since the owner read it. So the effects of a
/// former leader are rejected.
///
/// Deliveries without a `Tx` move the cursor in batches: a failover repeats at most the last batch.
///
/// The records and streams of subscribers have the reserved category `catga.subscriber`.
///
/// An event that keeps failing for some seconds is retried between the events of other streams. An event whose
/// delivery fails too often becomes a dead letter, in one effect with the move of the cursor.
/// [`ON_FAILURE`](Self::ON_FAILURE) decides what happens to later events. With [`OR_ELSE`](Self::OR_ELSE), that effect
/// enqueues a job instead.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a subscriber",
    note = "put `#[subscriber(name = \"…\", …)]` on a method of a `#[service]` block, or implement \
            `Subscriber`"
)]
pub trait Subscriber: Send + Sync + 'static {
    /// The type of the events.
    type Event: Event;
    /// [`Durable`](crate::Durable) with a [`Tx`], which needs [`Each::Cluster`], or
    /// [`Plain`](crate::Plain) without one.
    type Scope: Scope;
    /// The name, such as `confirm-by-mail`, which is stored.
    const NAME: &'static str;
    /// Whether each node delivers an event, or one of them.
    const EACH: Each = Each::Node;
    /// Where a new subscriber begins.
    const FROM: StartFrom = StartFrom::Now;
    /// True if it also gets [imported](crate::RecordedEvent::is_imported) events.
    const IMPORTED_EVENTS: bool = false;
    /// What happens to the events after a dead letter, with [`Each::Cluster`]. With [`Each::Node`] the subscriber
    /// pauses instead.
    const ON_FAILURE: OnFailure = OnFailure::Park;
    /// Sends the follow-up for an event that has failed for good, with [`Each::Cluster`]. The event then leaves no dead
    /// letter. If the follow-up cannot be enqueued, the event becomes a dead letter after all.
    const OR_ELSE: Option<fn(&Self::Event, &mut Tx)> = None;
    /// The attempts at an event and the delays between them, in place of `limits.delivery_attempts`. The last attempt
    /// is then final, even if many events fail at once.
    const RETRY: Option<Retry> = None;
    /// The time limit of one attempt at an event, in place of `limits.attempt_timeout`.
    const ATTEMPT_TIMEOUT: Option<Duration> = None;
    /// The number of streams whose events are delivered at once, from 1 to 1024. More than one needs [`Each::Cluster`].
    const CONCURRENCY: usize = 1;
    /// The subscriber that took these events in an earlier release. They continue at its cursor, and keep its name in
    /// their [`Delivery`].
    const PAST_NAME: Option<&'static str> = None;

    /// Processes one event. After an error it is delivered again.
    fn deliver<'a>(
        &'a self,
        event: &'a Self::Event,
        delivery: &'a Delivery,
        scope: <Self::Scope as Scope>::Argument<'a>,
    ) -> impl Future<Output = Result<(), SubscriberError>> + Send + 'a;
}

/// Which nodes deliver an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Each {
    /// Every node, with a cursor of its own.
    Node,
    /// One node at a time in the whole cluster, with a cursor in the journal.
    Cluster,
}

/// Where a new subscriber begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StartFrom {
    /// With the first event after its first start.
    Now,
    /// With the first event of the journal.
    Start,
}

/// What happens to the events after a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OnFailure {
    /// Events of the same stream wait until the dead letter is retried successfully or discarded. Events of other
    /// streams are delivered.
    Park,
    /// All events are delivered, which breaks the order within the stream.
    Pass,
}

/// One delivery of one event to one subscriber.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # async fn send_receipt(_cents: u64, _key: &str) -> std::io::Result<()> { Ok(()) }
/// struct Receipts;
///
/// #[service]
/// impl Receipts {
///     #[subscriber(name = "receipts", each = "cluster", from = "now")]
///     async fn mail(&self, event: &Deposited, delivery: &Delivery) -> std::io::Result<()> {
///         send_receipt(event.cents, &delivery.idempotency_key()).await
///     }
/// }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Delivery {
    /// The subscriber's name, or its [past name](Subscriber::PAST_NAME).
    pub subscriber: &'static str,
    /// The metadata of the event; none for an ephemeral one.
    pub meta: Option<EventMeta>,
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// The incarnation in which the event was recorded, or the seed of the node that publishes an ephemeral one.
    origin: Option<u64>,
    /// The number of ephemeral events that the subscriber has got before this one.
    number: u64,
    /// True if the key ends with a hash of the event's time and stream.
    is_stamped: bool,
}

impl Delivery {
    /// Creates a delivery, such as for a test.
    pub fn new(subscriber: &'static str, meta: Option<EventMeta>, attempt: u32) -> Self {
        Self { subscriber, meta, attempt, origin: None, number: 0, is_stamped: false }
    }

    #[inline]
    pub(crate) fn of_ephemeral(subscriber: &'static str, seed: Option<u64>, number: u64) -> Self {
        Self { subscriber, meta: None, attempt: 1, origin: seed, number, is_stamped: false }
    }

    /// Sets the incarnation in which the event was recorded. After a restore, its position has another one.
    #[doc(hidden)]
    #[must_use]
    pub fn recorded_in(self, incarnation: u64) -> Self {
        Self { origin: Some(incarnation), ..self }
    }

    /// Sets whether the key tells the event from a lost one with the same position. The keys of events from earlier
    /// releases do not, since other systems may know them already.
    #[doc(hidden)]
    #[must_use]
    pub fn stamped(self, is_stamped: bool) -> Self {
        Self { is_stamped, ..self }
    }

    /// A key that all attempts of this delivery share, and no other delivery has. External systems can use it
    /// to ignore repeated requests.
    ///
    /// The events of a backup keep their keys after a restore, and no later event gets the key of a lost one. An
    /// ephemeral event gets a new key each time that it is published.
    pub fn idempotency_key(&self) -> String {
        match (&self.meta, self.origin) {
            (Some(meta), origin) => {
                let incarnation = origin.unwrap_or(meta.position.incarnation);
                let position = Position { incarnation, ..meta.position };
                if !self.is_stamped {
                    return format!("{}:{position}:{}", self.subscriber, meta.index);
                }
                // Other systems store these keys, so the derivation must never change.
                let stamp = xxh3_64_with_seed(meta.stream.as_str().as_bytes(), meta.at.as_millis());
                format!("{}:{position}:{}:{:x}", self.subscriber, meta.index, stamp as u32)
            }
            (None, Some(seed)) => format!("{}:{seed:x}:{}", self.subscriber, self.number),
            (None, None) => self.subscriber.to_owned(),
        }
    }
}
