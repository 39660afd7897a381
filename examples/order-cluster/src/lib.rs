//! The order service: its [`messages`], the [`order`] that events fold to, the [`book`] that queries read,
//! the handlers of the [`service`], and its [`routes`] on the web. A singleton can also take orders from a [`feed`].

pub mod book;
pub mod feed;
mod in_memory;
pub mod messages;
pub mod order;
pub mod routes;
pub mod service;

/// The former place of the messages and the service for callers.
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
