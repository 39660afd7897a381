//! Delivers events to subscribers, and decides what happens when a delivery fails.
//!
//! The [parent module](super) has the table of the states through which an event passes.
//!
//! Calling a subscriber, with any `each`:
//!
//! - [`target`] is what gets the events: a subscriber, an outbox or an inbox. It also classifies their errors.
//! - [`methods`] has the part of a subscriber that takes one type of event.
//! - [`supervision`] gives one call its time limit and its span, and applies the rules for retries.
//! - [`pause`] stops a subscriber that cannot go on or that an operator has paused, until an operator resumes it.
//!
//! Delivering with `each = "cluster"`, from the outermost loop inwards:
//!
//! - [`owner`] waits until this node becomes the subscriber's *owner*, the one node that delivers its events.
//! - [`ownership_epoch`] is the main loop for one *epoch*, a period of ownership. It reads and delivers new events.
//! - [`window`] delivers several events at once, if the subscriber has the option `concurrency`.
//! - [`processing`] makes the attempts at an event and commits their effects, or parks it behind a failed event.
//! - [`run`] runs the subscriber once, and [`author`] helps to turn its `Tx` into an effect.
//! - [`outcome`] has the results of an attempt and of an epoch.
//!
//! Ephemeral events, which are not recorded in the journal, take none of these paths. [`ephemeral`] only gives their
//! subscribers a time limit.

mod author;
pub(crate) mod ephemeral;
pub(crate) mod methods;
pub(crate) mod outcome;
pub(crate) mod owner;
pub(crate) mod ownership_epoch;
pub(crate) mod pause;
mod processing;
pub(crate) mod run;
mod supervision;
pub(crate) mod target;
pub(crate) mod window;
