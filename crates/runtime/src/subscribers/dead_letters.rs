//! Keeps the events that a cluster-wide subscriber has failed to process, so that other streams can continue.
//!
//! Suppose that the mail for `order/7` cannot be sent. The event is first *deferred*: the subscriber's owner (the node
//! that delivers its events) retries it between the events of other streams. After its last attempt it is a *dead
//! letter*, which waits for an operator to retry or discard it. Later events of `order/7` are *parked* behind it, so
//! that they keep their order. The [parent module](super) has the table of these states.
//!
//! - [`queue`] holds the failed events of one subscriber, and infers from them whether a called system is down.
//! - [`parked`] holds the events that wait behind one failed event.
//! - [`overflow`] keeps the dead letters for which the queue has no room.
//! - [`retries`] says when each failed event is attempted again, and moves slow attempts to tasks.
//! - [`wanted`] finds out whether the program reacts to a last failure.
//! - [`admin`] lists dead letters for operators, and records their requests to retry or discard one.
//! - [`requests`] defines these requests, and has the owner carry them out.

pub(crate) mod admin;
pub(crate) mod overflow;
pub(crate) mod parked;
pub(crate) mod queue;
pub(crate) mod requests;
pub(crate) mod retries;
pub(crate) mod wanted;
