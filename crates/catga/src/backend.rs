//! Backends, which open the journal of a node and connect the node to its peers.
//!
//! A node uses [`Memory`] by default. Most programs choose another backend with `.data_dir(…)`, `.cluster(…)`,
//! `.nats(…)` or `.postgres(…)` on the builder, whose options are here.
//!
//! For a backend of your own, implement [`Backend`] and pass it to [`Builder::backend`](crate::Builder::backend). It
//! returns the [`Parts`] of the node, above all a [`Journal`](journal::Journal).

#[cfg(feature = "cluster")]
mod backup_gate;
#[cfg(feature = "cluster")]
pub(crate) mod cluster;
#[cfg(feature = "cluster")]
pub(crate) mod data_dir;
pub mod journal;
#[cfg(feature = "postgres")]
pub(crate) mod links;
#[cfg(feature = "cluster")]
mod peer_tls;
#[cfg(feature = "servers")]
pub(crate) mod tape;

#[cfg(feature = "cluster")]
pub use catga_engine::ENGINE_VERSION;
#[cfg(feature = "mongodb")]
pub use catga_mongodb::{Mongo, mongodb};
#[cfg(feature = "postgres")]
pub use catga_postgres::Postgres;
#[cfg(feature = "tls")]
pub use catga_raft::{Tls, certificate_name};
#[cfg(feature = "redis")]
pub use catga_redis_adapter::Redis;
pub use catga_runtime::{
    Backend, CursorStore, Memory, OpenListener, Parts, PeerCalls, PeerError, PeerRequests,
    ViewStore,
};
#[cfg(feature = "s3")]
pub use catga_s3::S3;

#[cfg(feature = "cluster")]
pub use self::cluster::{Cluster, InCluster};
#[cfg(feature = "cluster")]
pub use self::data_dir::{DataDir, OnDisk};
#[cfg(feature = "nats")]
pub use self::tape::{JournalStore, Nats};
#[cfg(feature = "servers")]
pub use self::tape::{OnServers, Servers};
