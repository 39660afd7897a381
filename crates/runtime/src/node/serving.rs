//! The state that a node shares with its HTTP server, and the methods of [`Node`] that a server calls.
//!
//! The server starts after the node. A starting node may already need a listener for its peers and a handler for stop
//! signals, so the node keeps both until the server takes them over.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use catga_host::{Connection, Listener, StopSignals};
use parking_lot::Mutex;

use super::Node;
use super::questions::Responders;
use super::route_keys::RouteRecords;
use crate::OpenListener;

/// What a node and its server pass to each other.
pub(crate) struct Serving {
    /// The listener that has been open since the start. It closes with the node, unless a server has taken it over.
    pub(super) listener: Option<Arc<dyn OpenListener>>,
    /// The signal handler that was used during the start, until a server takes it over.
    pub(super) signals: Mutex<Option<StopSignals>>,
    /// The URL of the node, which its server sets.
    pub(super) endpoint: OnceLock<String>,
    pub(super) responders: Responders,
    pub(super) routes: RouteRecords,
    pub(super) has_edge_layers: bool,
}

impl Node {
    /// The URL of the node, such as `http://localhost:5001`, if it serves HTTP.
    pub fn endpoint(&self) -> Option<&str> {
        self.0.serving.endpoint.get().map(String::as_str)
    }

    /// Sets the URL of the node. Later calls are ignored.
    pub fn set_endpoint(&self, endpoint: impl Into<String>) {
        let endpoint = self.0.serving.endpoint.get_or_init(|| endpoint.into());
        // A balanced node announces its URL to its peers.
        if let Some(balance) = &self.0.commands.balancer.balance {
            balance.directory.set_endpoint(endpoint);
        }
    }

    /// Takes over the handler of stop signals that was used while the node started, if there is one. A signal that has
    /// arrived since the start is not lost.
    pub fn take_signals(&self) -> Option<StopSignals> {
        self.0.serving.signals.lock().take()
    }

    /// Keeps the signal handler of the start for [`take_signals`](Self::take_signals).
    pub(crate) fn keep_signals(&self, signals: StopSignals) {
        *self.0.serving.signals.lock() = Some(signals);
    }

    /// The address of the listener that was opened at startup, unless that listener is only for peers.
    pub fn listening_at(&self) -> Option<SocketAddr> {
        let listener = self.0.serving.listener.as_ref()?;
        listener.is_for_clients().then(|| listener.local_addr())
    }

    /// Takes over the listener that was opened while the node started. Returns `None` if no listener was opened, if it
    /// was taken before, or if the node has stopped.
    ///
    /// # Cancel safety
    /// Dropping the future may close the listener.
    pub async fn take_listener(&self) -> Option<Listener> {
        match &self.0.serving.listener {
            Some(listener) => listener.take().await,
            None => None,
        }
    }

    /// Serves the connection of a peer, which was upgraded from HTTP, until the connection ends. Returns false if the
    /// node has no peers. The future does not keep the node running.
    ///
    /// # Cancel safety
    /// Dropping the future ends the connection.
    pub fn accept_peer(&self, connection: Connection) -> impl Future<Output = bool> + Send + use<> {
        // This is outside the `async` block, so that the future holds no reference to the node.
        let served = self.0.context.peers.as_ref().map(|peers| peers.accept(connection));
        async move {
            match served {
                Some(served) => {
                    served.await;
                    true
                }
                None => false,
            }
        }
    }
}
