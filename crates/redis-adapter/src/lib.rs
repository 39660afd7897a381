//! Catga's log in Redis or Valkey.
//!
//! [`Redis`] opens the [`Store`](catga_tape::Store) of an application. Programs use it through the feature `redis` of
//! the crate `catga`.

mod backend;
mod connector;
mod location;
mod sentinels;
mod server;
mod session;
mod tls;

mod log;

pub use backend::Redis;
