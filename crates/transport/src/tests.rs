//! Tests with several nodes on one virtual clock, connected by in-memory streams.

mod calls;
mod framing;
mod handshake;
mod lifecycle;
mod name_resolution;
mod network;
mod node;
mod proofs;

#[cfg(feature = "tls")]
pub(crate) use self::{
    name_resolution::{NamedNode, named_host},
    network::TestHost,
};
pub(crate) use self::{
    network::TestNetwork,
    node::{Node, SECOND, address, context, ms, options, spawn_calls, test_peer},
};
