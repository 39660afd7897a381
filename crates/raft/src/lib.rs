//! A Raft cluster: [`RaftLog`] implements [`Log`](catga_journal::Log) with openraft.
//!
//! Entries go in as opaque bytes, and come out in their committed order at the applier of each node. This crate knows
//! nothing of effects, messages or domains, and no other crate depends on openraft. A node without peers needs no
//! consensus: [`SingleNodeLog`] writes the same records to the same files, on one thread.
//!
//! | module | owns |
//! |---|---|
//! | `membership` | the start of a [`Member`], and who belongs to the cluster |
//! | `raft` | the running log: appends, reads, elections and quorum |
//! | `storage` | the [`DataDir`] and the files of the log |
//! | `snapshots` | the stored snapshots, and their transfer |
//! | `wire` | the messages between members |
//! | `single_node` | the log of a node without peers |
//!
//! The connections between nodes are in [`catga_transport`], and are re-exported here.

mod membership;
mod raft;
mod single_node;
mod snapshots;
mod storage;
mod wire;

pub use catga_journal::FoundingGate;
#[doc(hidden)]
pub use catga_transport::rejection_marks;
pub use catga_transport::{
    Address, LinkState, LinkStats, LocalSecret, LocalSecretError, NodeId, Peer, PeerTransport,
    Peers, Protocol, Recipient, Secret, SecretTooShort, Serve, StoreId, Topic, TransportOptions,
};
#[cfg(feature = "tls")]
pub use catga_transport::{
    Certificate, Credentials, Tls, TlsError, certificate_name, certificates_in, read_pem,
};
pub use membership::bootstrap::{BootstrapError, FirstMember, InitialMembership};
pub use membership::member::{Member, MemberOptions};
pub use raft::config::{LogId, Membership, TypeConfig, Vote};
pub use raft::entry::Entry;
pub use raft::leadership_transfer::TransferOutcome;
pub use raft::log::{LogProgress, OpenError, RaftLog};
pub use raft::node::Node;
pub use raft::options::Options;
pub use raft::runtime::Rt;
pub use raft::state_machine::{Raft, SnapshotBuilder, StateMachine};
pub use raft::tasks::Tasks;
pub use raft::watch::{FifoWatch, Receiver, Sender};
pub use single_node::{
    SingleNode, SingleNodeError, SingleNodeLog, open_single_node, open_single_node_with_gate,
};
pub use snapshots::files::{SnapshotError, SnapshotFiles};
pub use snapshots::store::{Snapshot, SnapshotStore};
pub use storage::context::{StorageContext, Store};
pub use storage::data_dir::{DataDir, DataDirError, Identity, Inspection};
pub use storage::log::{LogStorage, StorageError, StorageOptions, verify_log};
pub use storage::open::{DataOptions, journal_of};
pub use storage::restore::{RestoreError, restore};
