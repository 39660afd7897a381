//! Catga over NATS: the log in JetStream, requests between nodes, bridges, and calls between applications.
//!
//! [`NatsOptions`] open a [`NatsConnection`], which implements the ports [`Store`](catga_tape::Store) and
//! [`Courier`](catga_tape::Courier). Programs use it through the feature `nats` of the crate `catga`.

mod bridge;
mod calls;
mod connection;
mod courier;
mod jetstream;
mod names;
mod options;

#[cfg(test)]
mod fuzz;

pub use bridge::{JetStream, JetStreamConsumer, JetStreamStream, JetStreamSubject};
pub use calls::NatsCalls;
pub use connection::NatsConnection;
pub use jetstream::marker::StoreMarker;
pub use options::NatsOptions;
