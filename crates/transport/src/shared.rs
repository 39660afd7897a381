use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use catga_host::{BoxFuture, Task};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::context::TransportContext;
use crate::hello::PeerIdentity;
use crate::keepalive::Keepalive;
use crate::outbound_link::OutboundLink;
use crate::{Address, NodeId, Serve, Topic};

/// Limits concurrent inbound handshakes, whose peers are not authenticated yet.
const HANDSHAKES_MAX: usize = 64;

/// Limits the known addresses: far more than a cluster has members.
pub(crate) const LINKS_MAX: usize = 1024;

/// Limits the open connections, inbound and outbound.
pub(crate) const CONNECTIONS_MAX: usize = 1024;

/// State that all links and connections of a node share.
pub(crate) struct TransportShared {
    pub(crate) context: Arc<TransportContext>,
    pub(crate) handler: OnceLock<Arc<dyn Serve>>,
    pub(crate) handshakes: Semaphore,
    /// Never locked across an await.
    table: Mutex<Table>,
    /// Notified when a connection is closed.
    pub(crate) disconnected: Notify,
    /// Notified when the transport shuts down.
    pub(crate) shutdown: Notify,
}

#[derive(Default)]
struct Table {
    links: BTreeMap<Address, Arc<OutboundLink>>,
    /// By connection id.
    connections: BTreeMap<u64, Arc<Keepalive>>,
    last_connection: u64,
    fences: BTreeMap<NodeId, Arc<ConnectionFence>>,
    is_shut_down: bool,
}

impl TransportShared {
    pub(crate) fn new(context: Arc<TransportContext>) -> Arc<Self> {
        Arc::new(Self {
            context,
            handler: OnceLock::new(),
            handshakes: Semaphore::new(HANDSHAKES_MAX),
            table: Mutex::default(),
            disconnected: Notify::new(),
            shutdown: Notify::new(),
        })
    }

    /// Spawns a task of the transport. All of them start here or in [`spawn_for`](Self::spawn_for).
    pub(crate) fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.context.host.spawn(name, task)
    }

    /// Spawns the handler of a request about `topic`. Handlers of the application must not delay Raft.
    pub(crate) fn spawn_for(&self, topic: Topic, name: &'static str, task: BoxFuture<'static, ()>) {
        match topic {
            Topic::Application => drop(self.context.application.spawn(name, task)),
            _ => drop(self.spawn(name, task)),
        }
    }

    /// Returns the link to `address`, which may not be dialled yet, or `None` at [`LINKS_MAX`].
    pub(crate) fn link(&self, address: &Address) -> Option<Arc<OutboundLink>> {
        let mut table = self.table.lock();
        if table.links.len() >= LINKS_MAX && !table.links.contains_key(address) {
            return None;
        }
        let link = table.links.entry(Arc::clone(address));
        let new = || Arc::new(OutboundLink::new(&self.context, Arc::clone(address)));
        Some(Arc::clone(link.or_insert_with(new)))
    }

    pub(crate) fn links(&self) -> Vec<Arc<OutboundLink>> {
        self.table.lock().links.values().cloned().collect()
    }

    /// The link to a peer that has dialled this node.
    pub(crate) fn link_to(&self, peer: &PeerIdentity) -> Option<Arc<OutboundLink>> {
        let by_address = self.table.lock().links.get(&peer.address).cloned();
        by_address.or_else(|| self.link_to_peer(peer.peer.id))
    }

    /// The link that was last connected to node `id`.
    pub(crate) fn link_to_peer(&self, id: NodeId) -> Option<Arc<OutboundLink>> {
        self.links().into_iter().find(|link| link.was_connected_to(id))
    }

    /// Closes the link to `address`. A watched link stays in the table, so its watchers see a reconnect.
    pub(crate) fn unlink(&self, address: &Address, why: &str) {
        let mut table = self.table.lock();
        let Some(link) = table.links.get(address).cloned() else { return };
        // A link with a running lookup is kept, since its next use needs the result.
        if !link.is_watched() && !link.addresses.is_resolving() {
            table.links.remove(address);
        }
        drop(table);
        link.close(why, false);
    }

    /// Registers a connection until the returned guard is dropped.
    pub(crate) fn register(
        self: &Arc<Self>,
        keepalive: &Arc<Keepalive>,
    ) -> Result<RegisteredConnection, &'static str> {
        let mut table = self.table.lock();
        if table.connections.len() >= CONNECTIONS_MAX {
            return Err("this node has too many connections");
        }
        table.last_connection += 1;
        let id = table.last_connection;
        table.connections.insert(id, Arc::clone(keepalive));
        if table.is_shut_down {
            // The transport shut down during the handshake.
            keepalive.shut_down();
        }
        Ok(RegisteredConnection { shared: Arc::clone(self), id })
    }

    pub(crate) fn fence_for(&self, peer: NodeId) -> Arc<ConnectionFence> {
        Arc::clone(self.table.lock().fences.entry(peer).or_default())
    }

    /// Removes the fence of `peer` if `connection`, which is closed, was its newest.
    pub(crate) fn remove_fence(&self, peer: NodeId, connection: u64) {
        let mut table = self.table.lock();
        let fence = table.fences.get(&peer);
        if fence.and_then(|fence| fence.run_if_newest(connection, || ())).is_some() {
            table.fences.remove(&peer);
        }
    }

    /// Shuts all connections down gracefully and rejects new ones.
    pub(crate) fn shut_down(&self) {
        let mut table = self.table.lock();
        table.is_shut_down = true;
        table.connections.values().for_each(|keepalive| keepalive.shut_down());
        drop(table);
        self.shutdown.notify_waiters();
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.table.lock().is_shut_down
    }

    pub(crate) fn counts(&self) -> (usize, usize) {
        let table = self.table.lock();
        (table.links.len(), table.connections.len())
    }

    pub(crate) fn has_connections(&self) -> bool {
        !self.table.lock().connections.is_empty()
    }
}

/// Keeps a connection in the table until it is dropped.
pub(crate) struct RegisteredConnection {
    shared: Arc<TransportShared>,
    pub(crate) id: u64,
}

impl Drop for RegisteredConnection {
    fn drop(&mut self) {
        self.shared.table.lock().connections.remove(&self.id);
        self.shared.disconnected.notify_waiters();
    }
}

/// Rejects requests from all but the newest connection of a peer, so that an old request cannot arrive
/// after a newer one.
#[derive(Debug, Default)]
pub(crate) struct ConnectionFence(Mutex<u64>);

impl ConnectionFence {
    /// Makes `connection` the newest, unless a later one is.
    pub(crate) fn advance_to(&self, connection: u64) {
        let mut newest = self.0.lock();
        *newest = connection.max(*newest);
    }

    /// Runs `dispatch` if `connection` is the newest. It must be short: a newer connection waits for it.
    pub(crate) fn run_if_newest<T>(
        &self,
        connection: u64,
        dispatch: impl FnOnce() -> T,
    ) -> Option<T> {
        let newest = self.0.lock();
        (*newest == connection).then(dispatch)
    }
}
