//! A realistic order service for all benchmarks except `local` and `growth`. Unlike in the example,
//! all commands have the size that the results state.

mod book;
mod layers;
mod messages;
mod routes;
mod service;
pub(crate) mod slow;

#[cfg(feature = "services")]
pub(crate) use self::messages::OrderCreated;
pub(crate) use self::messages::{CountOrders, CreateOrder, GetOrder, Order, OrderError, OrderId};
pub(crate) use self::routes::routes;
pub(crate) use self::service::{start, start_on, with_service};
pub(crate) use self::slow::{ComputeOrder, SlowOrders, WaitOrder};

/// Size of a stored command.
pub(crate) const PAYLOAD_BYTES: usize = 256;
