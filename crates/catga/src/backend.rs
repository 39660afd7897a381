//! Backends, which open the journal of a node and connect the node to its peers.
//!
//! A node uses [`Memory`] by default. Most programs choose another backend with `.data_dir(…)`, `.cluster(…)`,
//! `.nats(…)` or `.postgres(…)` on the builder, and need nothing from this module.
//!
//! For a backend of your own, implement [`Backend`] and pass it to [`Builder::backend`](crate::Builder::backend). It
//! returns the [`Parts`] of the node, above all a [`Journal`](catga_journal::Journal).

#[cfg(feature = "cluster")]
mod backup_gate;
#[cfg(feature = "cluster")]
pub(crate) mod cluster;
#[cfg(feature = "cluster")]
pub(crate) mod data_dir;
#[cfg(feature = "postgres")]
pub(crate) mod links;
#[cfg(feature = "cluster")]
mod peer_tls;
#[cfg(feature = "servers")]
pub(crate) mod tape;

pub use catga_journal as journal;
pub use catga_runtime::{
    Backend, CursorStore, Memory, OpenListener, Parts, PeerCalls, PeerError, PeerRequests,
    ViewStore,
};
