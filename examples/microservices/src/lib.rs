//! A shop of four services, which run as one program or as four applications.
//!
//! - [`contracts`] has the messages that cross between services. A service knows nothing else of the others.
//! - [`orders`] has the saga, which calls [`inventory`] and [`payments`].
//! - [`notifications`] reads the events of orders and payments.
//! - [`deployment`] puts the services together, in either way.

pub mod contracts;
pub mod deployment;
pub mod inventory;
pub mod notifications;
pub mod orders;
pub mod payments;
