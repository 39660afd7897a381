//! The order service, which places, cancels and lists orders.
//!
//! - [`messages`] has the commands and the queries.
//! - [`order`] has the events of an order, its aggregate with its index, and the rejections.
//! - [`service`] has the handlers.
//! - [`routes`] maps HTTP paths to the messages.
//! - [`feed`] is a singleton that takes orders from a file.
//!
//! This is a library so that tests and the simulator can run the service. It is not published, and may change.

pub mod feed;
pub mod messages;
pub mod order;
pub mod routes;
pub mod service;
