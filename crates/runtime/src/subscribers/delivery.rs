//! Delivers events to subscribers, and decides what happens when a delivery fails.
//!
//! The [parent module](super) has the table of the states through which an event passes.
//!
//! Calling a subscriber, with any `each`:
//!
//! - [`target`] is what gets the events: a subscriber, an outbox or an inbox. It also classifies their errors.
//! - [`methods`] selects the method of a subscriber that takes an event.
//! - [`supervision`] gives one call its time limit and its span.
//! - [`retry_policy`] applies the rules for retries to a subscriber.
//! - [`lineage`] tells the subscribers about restores from backups, so that a restore changes no idempotency key.
//! - [`pause`] pauses a subscriber that cannot go on, until an operator resumes it or skips the event.
//! - [`interruption`] stops a subscriber that an operator has paused.
//!
//! Delivering with `each = "cluster"`, from the outermost loop inwards:
//!
//! - [`owner`] waits until this node becomes the subscriber's *owner*, the one node that delivers its events.
//! - [`ownership_epoch`] is the main loop for one *epoch*, which is one period of ownership.
//! - [`pages`] reads new events from the journal, and delivers them one at a time.
//! - [`window`] delivers several of them at once, if the subscriber has the option `concurrency`.
//! - [`waiting`] has the waits of the main loop, for new events or for the end of a pause.
//! - [`processing`] makes the first attempts at a new event, or parks it behind a failed event of its stream.
//! - [`later_attempts`] retries an event that has failed its first attempts.
//! - [`follow_up`] enqueues the job of the option `or_else` after the last attempt.
//! - [`attempt`] makes one attempt and commits its effect. After a conflict it runs the subscriber again.
//! - [`run`] runs the subscriber once, and [`author`] helps to turn its `Tx` into an effect.
//! - [`outcome`] has the results of an attempt and of an epoch.
//!
//! Ephemeral events, which are not recorded in the journal, take none of these paths. [`ephemeral`] only gives their
//! subscribers a time limit.

mod attempt;
mod author;
pub(crate) mod ephemeral;
mod follow_up;
pub(crate) mod interruption;
mod later_attempts;
mod lineage;
pub(crate) mod methods;
pub(crate) mod outcome;
pub(crate) mod owner;
pub(crate) mod ownership_epoch;
mod pages;
pub(crate) mod pause;
mod processing;
mod retry_policy;
pub(crate) mod run;
mod supervision;
pub(crate) mod target;
mod waiting;
pub(crate) mod window;
