use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use catga_journal::PeerError;
use catga_vocabulary::NodeName;
use tokio::sync::watch;

/// The id of a node. It is generated with the data directory, and never reused for another
/// machine or after the data was lost.
pub type NodeId = u64;

/// Identifies a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct StoreId(pub u128);

/// The address of a node: `host:port`.
pub type Address = Arc<str>;

/// Sends requests to the other nodes of a cluster.
///
/// # Contract
/// 1. A request reaches its handler at most once and unchanged, and a response reaches its request.
/// 2. [`PeerError::NotSent`] proves that no handler saw the request. After any other error, a
///    handler may have seen it.
/// 3. Requests of one lane to one node are handled in the order of the calls. Responses may arrive in any
///    order. An urgent request does not wait behind a long one.
/// 4. Queues are bounded: a call waits for capacity until its timeout.
pub trait Peers: Send + Sync + 'static {
    /// Sends `request`, the concatenation of its chunks, to the node `to` and waits `within` for the
    /// response.
    ///
    /// # Cancel safety
    /// Dropping the future discards the response. The request may still be handled.
    fn call(
        &self,
        to: &Recipient,
        topic: Topic,
        request: Vec<Bytes>,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>>;

    /// The thread of the connections, if they have their own. Tasks that exchange many messages with peers
    /// should run there too.
    fn thread(&self) -> Option<Arc<dyn Host>> {
        None
    }

    /// Subscribes to the state of the link to `address`.
    fn link(&self, address: &Address) -> watch::Receiver<LinkState>;

    /// The round trip of the link to `address`; none if it is not known.
    fn round_trip(&self, address: &Address) -> Option<Duration> {
        _ = address;
        None
    }
}

/// The node that a request is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Recipient {
    /// Its address.
    pub address: Address,
    /// Its id, if no other node at that address may receive the request.
    pub id: Option<NodeId>,
}

/// The subject of a request. It selects the handler and the lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
#[non_exhaustive]
pub enum Topic {
    /// Votes, heartbeats and leadership transfers: urgent.
    Raft = 1,
    /// Log entries.
    Append = 2,
    /// Asks whether other followers have lost the leader too: urgent.
    EarlyElection = 3,
    /// Read indexes.
    Log = 4,
    /// Snapshot transfers, which have the lowest priority.
    Snapshot = 5,
    /// Bootstrap, joins and membership changes.
    Membership = 6,
    /// Requests of the layers above the log, such as commands forwarded to the leader.
    Application = 7,
}

/// A peer's identity, as it stated it in the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its configured name.
    pub name: NodeName,
    /// Its node id.
    pub id: NodeId,
    /// The id of its data directory.
    pub store: StoreId,
}

/// Handles requests of peers.
pub trait Serve: Send + Sync + 'static {
    /// Handles one request. The calls are made in the order of contract 3, the returned futures run
    /// concurrently.
    ///
    /// # Errors
    /// Why the request was not executed. The caller may rely on that.
    fn serve(
        &self,
        from: &Peer,
        topic: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>>;
}

/// The state of the link to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkState {
    /// Not connected yet, or connecting again. The state of the node is unknown.
    Connecting,
    /// Connected.
    Up(Peer),
    /// The node's process ended without a graceful shutdown, and its address refuses connections.
    Crashed,
    /// The node shut down gracefully.
    ShutDown,
    /// The node sent nothing for longer than the timeout.
    Unresponsive,
    /// One of the two nodes rejected the other, for this reason.
    Rejected(String),
}
