//! Connections between the nodes of a cluster: [`Peers`](crate::Peers) over byte streams.
//!
//! Each node dials each peer and keeps that connection. Its requests travel on it, and their responses
//! come back on it, so two nodes have two connections.
//!
//! A connection starts with an HTTP [upgrade], [TLS](tls) and a [handshake], and carries
//! [frames](frame) from then on. Outgoing messages wait in a [send queue](send_queue) with three
//! [lanes](lane), from which the writer fills a [batch] whenever the stream is writable. A
//! [reassembler] joins incoming fragments. A [keepalive] detects a peer that stops responding.
//!
//! One task reads and writes a connection and, for an outbound one, dials it again. Each incoming request
//! has a task of its own. [`TransportShared::spawn`](shared::TransportShared::spawn) starts all of them.

pub(crate) mod local_secret;
pub(crate) mod member_proofs;
pub(crate) mod peers;
pub(crate) mod wire;

mod lane;
mod options;
mod protocol;
mod secret;

mod chunks;
mod disconnect_reason;
mod frame;

mod batch;
mod reader;
mod reassembler;
mod send_queue;

mod hello;
mod required_proof;

mod handshake;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "transport/no_tls.rs"]
mod tls;
mod upgrade;

mod connection;
mod context;
mod keepalive;
mod stats;

mod calls;
mod connect_error;
mod send_budget;

mod addresses;
mod connector;
mod outbound_link;
mod renewal;

mod inbound_connection;
mod serving;

mod peer_transport;
mod shared;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

pub use options::TransportOptions;
pub use peer_transport::PeerTransport;
pub use protocol::Protocol;
pub use secret::{Secret, SecretTooShort};
pub use stats::LinkStats;
#[cfg(feature = "tls")]
pub use tls::{
    Certificate, Credentials, Tls, TlsError, certificate_name, certificates_in, read_pem,
};
