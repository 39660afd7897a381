//! The two traits through which a node talks to the other nodes of its cluster.
//!
//! A backend implements [`PeerCalls`], which sends requests, and also reports and changes the membership. The runtime
//! implements [`PeerRequests`], which answers incoming requests, such as a command that a follower has forwarded.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Connection};
use catga_journal::FillLevel;
use catga_vocabulary::NodeName;

use crate::{CertificateStatus, MemberStatus, MembershipChange, MembershipError, PeerError};

/// Sends requests to the other nodes of the cluster.
///
/// # Contract
/// 1. A request reaches its handler at most once and unchanged, and each response reaches its own request.
/// 2. [`PeerError::NotSent`] proves that no handler has seen the request, and none will.
/// 3. [`call`](Self::call) ends within the given time, or soon after.
/// 4. The number of waiting requests is bounded.
/// 5. If the outcome of an append is unknown, the backend's journal reports that at once instead of waiting to find
///    out, so that the node can retry at the next leader. See
///    [`Parts::with_peers`](crate::Parts::with_peers).
pub trait PeerCalls: fmt::Debug + Send + Sync + 'static {
    /// Sends `request` to the node `to` and waits at most `within` for the response.
    ///
    /// # Errors
    /// When there is no response. The error says why, and whether the request may have been handled.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may still be handled.
    fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>>;

    /// Sets the handler for the requests of other nodes. Called once, before the node serves. Earlier
    /// requests end in [`PeerError::NotSent`].
    fn serve(&self, handler: Arc<dyn PeerRequests>);

    /// The members of the cluster, as this node sees them.
    fn members(&self) -> Vec<MemberStatus>;

    /// True if a node can lead while all other members are down, as when an external server such as PostgreSQL stores
    /// the journal.
    fn may_lead_alone(&self) -> bool {
        false
    }

    /// True while the set of voters is changing (Raft's joint consensus), as far as this node knows.
    fn is_changing(&self) -> bool {
        false
    }

    /// True if another running process has the name of this node. Called when this node finds that its session was
    /// closed. The journal keeps one session for each node name, so a second process with this name closes the session
    /// of the first.
    fn has_namesake(&self) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }

    /// How full each bounded table of the transport is. The node shows these levels in its metrics and its health.
    fn held(&self) -> Vec<FillLevel> {
        Vec::new()
    }

    /// Changes the members or the leader of the cluster. Any node forwards the change to the leader.
    ///
    /// # Errors
    /// See [`MembershipError`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the change. Another call with the same change continues it.
    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// True if any process that reaches the port of this node is accepted as a peer.
    fn trusts_network(&self) -> bool {
        false
    }

    /// The TLS certificate of this node, if it has one.
    fn certificate(&self) -> Option<CertificateStatus> {
        None
    }

    /// Reloads the certificate now. Returns true if it has changed.
    ///
    /// # Errors
    /// When the new certificate is rejected. The error says why, and the old certificate stays in use.
    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// Serves a connection from a peer until the connection ends. The HTTP server has already accepted the connection
    /// and performed the HTTP upgrade.
    ///
    /// # Cancel safety
    /// Dropping the future ends the connection.
    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()>;

    /// Transfers the leadership to another node, if this node leads. Called before this node stops. Ready once another
    /// node leads, or no transfer is possible.
    fn hand_over(&self) -> BoxFuture<'_, ()>;
}

/// Handles the requests of other nodes.
pub trait PeerRequests: fmt::Debug + Send + Sync + 'static {
    /// Returns the response to a `request` of the node `from`. Never panics on malformed bytes.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may still take effect.
    fn handle(&self, from: &NodeName, request: Bytes) -> BoxFuture<'static, Bytes>;
}
