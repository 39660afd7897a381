//! The order service, which places, cancels and lists orders.
//!
//! - [`messages`] has the commands and the queries.
//! - [`order`] has the events of an order, its aggregate and the rejections.
//! - [`service`] has the handlers.
//! - [`book`] keeps the orders of each customer in SQLite, for the queries.
//! - [`routes`] maps HTTP paths to the messages.
//! - [`feed`] is a singleton that takes orders from a file.
//! - `in_memory` is a variant of the service for tests, without SQLite.

pub mod book;
pub mod feed;
mod in_memory;
pub mod messages;
pub mod order;
pub mod routes;
pub mod service;

/// Deprecated paths of the messages and the service for authenticated callers.
///
/// ```
/// # #![allow(deprecated, unused_imports)]
/// use order_cluster::owned::{CancelOwnOrder, GetOwnOrder, OwnOrders};
/// ```
#[doc(hidden)]
#[deprecated(note = "moved to `messages` and `service`")]
pub mod owned {
    pub use crate::messages::{CancelOwnOrder, GetOwnOrder};
    pub use crate::service::OwnOrders;
}

pub use service::CLUSTER;
