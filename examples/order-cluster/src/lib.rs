//! The order service: its [`messages`], the [`order`] that events fold to, the [`book`] that queries read,
//! the handlers of the [`service`], and its [`routes`] on the web.

pub mod book;
pub mod messages;
pub mod order;
pub mod routes;
pub mod service;

pub use service::CLUSTER;
