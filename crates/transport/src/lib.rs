//! The connections between the nodes of a cluster: [`PeerTransport`] implements [`Peers`] over byte streams.
//!
//! A request goes in as bytes with a [`Topic`], and comes out at the [`Serve`] of another node, with the
//! authenticated [`Peer`] that sent it. This crate knows no message of Raft, and writes to no data directory.
//!
//! Each node dials each peer and keeps that connection. Its requests travel on it, and their responses
//! come back on it, so two nodes have two connections.
//!
//! | subject | modules |
//! |---|---|
//! | dialling | `addresses` resolves a name, and `connector` keeps an `outbound_link` connected |
//! | the start of a connection | an HTTP `upgrade`, then `tls` with certificates, then the `handshake`, then `encryption` with a secret |
//! | authentication | `required_proof` chooses the `secret` or the `local_secret`; `member_proofs` recognizes members |
//! | sending | a `send_queue` has three `lane`s, from which the writer fills a `batch` of `frame`s |
//! | receiving | the `reassembler` joins fragments, and `serving` runs the handlers |
//! | the end of a connection | `keepalive` detects a silent peer, and `renewal` replaces a connection with old keys |
//!
//! One task reads and writes a connection and, for an outbound one, dials it again. Each incoming request
//! has a task of its own. `TransportShared::spawn` starts all of them.

mod local_secret;
mod member_proofs;
mod peers;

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
#[doc(hidden)]
pub mod rejection_marks;
mod required_proof;

mod encryption;
mod handshake;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "no_tls.rs"]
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

pub use local_secret::{LocalSecret, LocalSecretError};
pub use member_proofs::{IsMember, MemberProofs};
pub use options::TransportOptions;
pub use peer_transport::PeerTransport;
pub use peers::{Address, LinkState, NodeId, Peer, Peers, Recipient, Serve, StoreId, Topic};
pub use protocol::Protocol;
pub use secret::{Secret, SecretTooShort};
pub use stats::LinkStats;
#[cfg(feature = "tls")]
pub use tls::{
    Certificate, Credentials, Tls, TlsError, certificate_name, certificates_in, read_pem,
};
