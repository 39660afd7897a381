//! Delivers recorded events to subscribers and bridges, and remembers how far each of them has come.
//!
//! A subscriber is code of the program that reacts to events, for example by sending a mail for each placed order. Its
//! *cursor* marks the last event that it has processed. The option `each` says where the subscriber runs:
//!
//! - With `each = "cluster"`, one node delivers the events. That node is the [owner](delivery::owner) of the
//!   subscriber. The cursor and the failed events are records of the journal, so another node can take over.
//! - With `each = "node"`, every node delivers every event, and keeps a cursor of its own in a file.
//!
//! # The life of an event
//!
//! With `each = "node"`, all later events wait for a failing one, and the subscriber pauses after the last attempt.
//!
//! With `each = "cluster"`, a failing event is set aside in the subscriber's queue, so that other streams can continue.
//! It is *deferred* while the owner still retries it, and then becomes a *dead letter*, which needs an operator. Later
//! events of its stream are *parked* behind it, and are *released* once it has left the queue.
//!
//! | state       | what happens                                                      | next state  |
//! |-------------|-------------------------------------------------------------------|-------------|
//! | due         | an attempt succeeds                                               | delivered   |
//! | due         | an attempt fails, and the next one can begin within the first 3 s | due         |
//! | due         | the event still fails after 3 s, or its attempt goes on in a task | deferred    |
//! | due         | the last attempt fails, or the error is permanent                 | dead letter |
//! | due         | an earlier event of its stream has failed, or is parked           | parked      |
//! | due         | the event cannot be decoded, which pauses the subscriber          | paused      |
//! | paused      | an operator resumes the subscriber                                | due         |
//! | paused      | an operator skips the event                                       | dead letter |
//! | deferred    | a retry succeeds                                                  | delivered   |
//! | deferred    | the last retry fails, or the error is permanent                   | dead letter |
//! | dead letter | an operator requests a retry, and an attempt succeeds             | delivered   |
//! | dead letter | an operator discards it                                           | discarded   |
//! | parked      | the failed event before it is delivered or discarded              | released    |
//! | released    | an attempt succeeds                                               | delivered   |
//! | released    | its attempts fail, as for a due event                             | deferred    |
//! | released    | the last attempt fails, or no retry can help                      | dead letter |
//!
//! A deferred event is retried between the events of other streams, so only its own stream waits. With
//! `on_failure = "pass"`, later events do not wait behind a dead letter. [`dead_letters::queue`] says how these rules
//! change while a system that the subscriber calls is down. With `or_else`, a job takes the place of the dead letter.
//!
//! # Modules
//!
//! - [`subscription`] is one subscriber or bridge on this node, with its options and its status.
//! - [`subscriptions`] is the list of them, which the node starts, asks for their status, and stops when it *drains*
//!   (shuts down gracefully).
//! - [`delivery`] runs subscribers, and contains the owner's main loop.
//! - [`cursors`] keeps the progress of a subscriber, and records it in the journal.
//! - [`dead_letters`] keeps the failed and the parked events, and schedules retries.
//! - [`each_node`] delivers the events of subscribers with `each = "node"`.
//! - [`renames`] keeps the progress when a release renames, joins or removes subscribers.
//! - [`bridges`] connects to other systems: an outbox publishes events, and an inbox turns messages into commands.
//! - [`backlog`] finds out how long the oldest event of each subscriber has waited.
//! - [`part`] connects the subscribers to the health of the node, and to the phases of its shutdown.

mod backlog;
pub(crate) mod bridges;
pub(crate) mod cursors;
pub(crate) mod dead_letters;
pub(crate) mod delivery;
pub(crate) mod each_node;
pub(crate) mod part;
pub(crate) mod renames;
mod subscription;
mod subscriptions;

use catga_vocabulary::Offset;

pub(crate) use self::bridges::inbox::subscriber::is_settled;
pub(crate) use self::cursors::durable_offset::{
    delivered_upto, oldest_dead_letter, ownerless_cursors, streams_with_dead_letters,
};
pub use self::cursors::reader::{Delivered, EventReader};
pub(crate) use self::dead_letters::admin::SubscriberAdmin;
pub(crate) use self::dead_letters::wanted::{is_failure_wanted, watch_taken_events};
pub(crate) use self::delivery::ephemeral::TimeLimited;
pub(crate) use self::delivery::pause::apply_pauses;
pub use self::each_node::cursor_store::CursorStore;
pub use self::renames::ownerless::OwnerlessSubscriber;
pub(crate) use self::renames::ownerless::recorded_subscribers;
pub(crate) use self::subscription::Subscription;
pub(crate) use self::subscriptions::Subscriptions;

/// The maximum number of events in one read from the journal.
const PAGE: usize = 128;

/// How many events an outbox may publish ahead of its cursor, while it waits for the broker's confirmations.
const WINDOW: usize = 256;

/// A `Watermark` is an offset that only rises, and that tasks can wait for. Some watermarks serve as mere flags, and
/// such a flag is set by advancing it to this value.
const SIGNALLED: Offset = Offset(1);

/// The value of [`Subscription::interruptions`] that stops a subscription for good, because the node drains.
///
/// The other values of that watermark are offsets of the journal, and no journal reaches this offset.
const DRAINING: Offset = Offset(1 << 62);
