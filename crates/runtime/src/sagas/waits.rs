//! Waits for events: decides which events a saga gets from `saga.next`, and wakes the saga when one is recorded.
//!
//! Suppose a saga waits for `Paid` in the stream of its order. The saga commits a record of that wait, and then
//! searches the stream. If it finds no payment, it leaves its worker, and a later `Paid` wakes it. The search itself is
//! part of the [`machine`](super::machine). `docs/guide/sagas.md` has the rules as a program sees them.
//!
//! Waking a saga:
//!
//! - [`event_waits`] defines the record of a wait, and follows the journal to wake the waiting sagas.
//! - [`wait_index`] finds the waits that an event concerns, in a stream with many waits.
//! - [`stranded`] wakes the sagas whose waits a new release has changed.
//!
//! Choosing the event:
//!
//! - [`cursors`] says after which event a wait begins, so that a saga does not get one event twice.
//! - [`causes`] decides which earlier events a saga gets when another saga's step has caused its start.
//! - [`receipts`] records which saga has received an event, when work repeats itself, for example each month.
//! - [`searched`] remembers the parts of a stream that have no matching event.
//! - [`unread_events`] keeps retention from forgetting an event that a waiting saga has not read yet.
//!
//! Finding the lost events for which a saga pauses:
//!
//! - [`dropped_events`] tracks the events that may be lost because a saga dropped the `Future` that received them.
//! - [`dropped_children`] finds an event that was lost with a dropped child saga.
//! - [`paused_children`] finds the descendants that are paused for an event.

mod causes;
pub(crate) mod cursors;
pub(crate) mod dropped_children;
pub(crate) mod dropped_events;
pub(crate) mod event_waits;
pub(crate) mod paused_children;
pub(crate) mod receipts;
pub(crate) mod searched;
pub(crate) mod stranded;
pub(crate) mod unread_events;
mod wait_index;
