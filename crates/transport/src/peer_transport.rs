use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{AbortOnDrop, BoxFuture, Connection, Deadlines, Host, Listener, Task, timeout};
use catga_journal::{FillLevel, PeerError};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::connector::maintain;
use crate::context::TransportContext;
use crate::inbound_connection::accept;
use crate::member_proofs::MemberProofs;
use crate::outbound_link::OutboundLink;
use crate::shared::{CONNECTIONS_MAX, LINKS_MAX, TransportShared};
use crate::{Address, LinkState, LinkStats, Peers, Recipient, Serve, Topic, TransportOptions};

/// Limits the time to send queued messages on shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after a failed accept, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connects a node to its peers over byte streams.
///
/// Clones share the connections, which close with the last clone. [`shut_down`](Self::shut_down) closes them
/// gracefully.
#[derive(Clone, Debug)]
pub struct PeerTransport(Arc<Inner>);

/// Aborts the tasks when the last clone is dropped.
struct Inner {
    shared: Arc<TransportShared>,
    deadlines: Mutex<Task>,
    /// Reloads the TLS files.
    tls_files: Mutex<Option<Task>>,
}

impl PeerTransport {
    /// Creates the transport on `application`, with a thread of its own if that host has threads. It connects
    /// to no peer yet.
    pub fn new(application: Arc<dyn Host>, options: TransportOptions) -> Self {
        let host = application.thread("raft").unwrap_or_else(|| Arc::clone(&application));
        let deadlines = Deadlines::new(Arc::clone(&host));
        let context = TransportContext::new(host, application, options, Arc::clone(&deadlines));
        let shared = TransportShared::new(Arc::new(context));
        let deadlines = shared.spawn("link deadlines", Box::pin(deadlines.watch()));
        let context = &shared.context;
        let tls_files = context.options.tls.clone().map(|tls| {
            // On its own thread, because reading from a network file system may block for long.
            context.application.spawn_thread("tls files", Box::pin(tls.reload_periodically()))
        });
        let deadlines = Mutex::new(deadlines);
        let tls_files = Mutex::new(tls_files);
        Self(Arc::new(Inner { shared, deadlines, tls_files }))
    }

    /// This node's TLS credentials, if TLS is configured.
    #[cfg(feature = "tls")]
    pub fn credentials(&self) -> Option<&Arc<crate::Credentials>> {
        self.0.shared.context.options.tls.as_ref()
    }

    /// Sets the handler of peers' requests. Requests fail until then, and a second handler is ignored.
    pub fn serve(&self, handler: Arc<dyn Serve>) {
        if self.0.shared.handler.set(handler).is_err() {
            tracing::error!("ignoring a second handler of peers' requests");
        }
    }

    /// Connects to `addresses` and keeps them connected. This node's own address is ignored.
    pub fn connect_to(&self, addresses: &[Address]) {
        for address in addresses.iter().filter(|address| **address != self.0.address()) {
            if let Err(why) = self.0.maintain(address) {
                tracing::warn!(%address, why, "cannot connect to a peer");
            }
        }
    }

    /// Recognizes the members, which may prove the local secret in place of a configured one.
    pub fn proofs(&self) -> &MemberProofs {
        &self.0.shared.context.proofs
    }

    /// True if a request to the recipient can be sent at once. The recipient is kept connected from then on.
    pub fn is_connected_to(&self, to: &Recipient) -> bool {
        self.0.link_for(to).is_ok_and(|link| link.is_connected())
    }

    /// Closes the outbound connections to `addresses` until they are used again. Inbound connections from
    /// there stay open.
    pub fn disconnect_from(&self, addresses: &[Address]) {
        for address in addresses {
            self.0.shared.unlink(address, "this node disconnected from the peer");
        }
    }

    /// Serves an inbound connection, after its HTTP upgrade if it had one, until it closes.
    ///
    /// # Cancel safety
    /// Dropping the future drops the connection.
    pub fn accept(&self, connection: Connection) -> BoxFuture<'_, ()> {
        // Boxed, so that it is compiled once here instead of in each application.
        Box::pin(self.accept_here(connection))
    }

    async fn accept_here(&self, connection: Connection) {
        let shared = Arc::clone(&self.0.shared);
        if self.thread().is_none() {
            return accept(shared, connection).await;
        }
        let shared_there = Arc::clone(&shared);
        let accept = async move {
            match connection.here() {
                Ok(connection) => accept(shared_there, connection).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot move an inbound connection to the transport's thread")
                }
            }
        };
        let mut task = AbortOnDrop(shared.spawn("peer link", Box::pin(accept)));
        (&mut task.0).await;
    }

    /// Accepts connections of peers from `listener` until this node shuts down.
    ///
    /// # Cancel safety
    /// Dropping the future stops accepting. Open connections continue.
    pub fn listen(&self, listener: Listener) -> BoxFuture<'_, ()> {
        // Boxed, so that it is compiled once here instead of in each application.
        Box::pin(async move {
            let shared = &self.0.shared;
            loop {
                let mut shutdown = pin!(shared.shutdown.notified());
                shutdown.as_mut().enable();
                if shared.is_shut_down() {
                    return;
                }
                let accepted = tokio::select! {
                    biased;
                    () = shutdown => return,
                    accepted = listener.accept() => accepted,
                };
                match accepted {
                    Ok((connection, _)) => {
                        let accept = accept(Arc::clone(shared), connection);
                        shared.spawn("peer link", Box::pin(accept));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        shared.context.host.sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        })
    }

    /// Sends queued messages, tells all peers that this node shuts down, and closes all connections. Pending
    /// and later calls fail.
    ///
    /// # Cancel safety
    /// Dropping the future may leave connections open. It may be called again.
    pub fn shut_down(&self) -> BoxFuture<'_, ()> {
        // Boxed, so that it is compiled once here instead of in each application.
        Box::pin(async move {
            let shared = &self.0.shared;
            shared.shut_down();
            let closed = async {
                loop {
                    let mut disconnected = pin!(shared.disconnected.notified());
                    disconnected.as_mut().enable();
                    if !shared.has_connections() {
                        return;
                    }
                    disconnected.await;
                }
            };
            if timeout(&*shared.context.host, SHUTDOWN_TIMEOUT, closed).await.is_err() {
                tracing::warn!("some connections did not close in time on shutdown");
            }
            for link in shared.links() {
                link.close("this node has shut down", true);
            }
        })
    }

    /// The fill levels of the transport's links, connections and request queues.
    pub fn held(&self) -> Vec<FillLevel> {
        let shared = &self.0.shared;
        let stats = self.stats();
        let (links, connections) = shared.counts();
        vec![
            FillLevel::new("links", links, LINKS_MAX),
            FillLevel::new("connections of peers", connections, CONNECTIONS_MAX),
            FillLevel::within_others(
                "requests to send",
                stats.iter().map(|link| link.waiting).sum(),
            ),
            FillLevel::within_others(
                "requests asked",
                stats.iter().map(|link| link.unanswered).sum(),
            ),
        ]
    }

    /// The statistics of all links, ordered by address.
    pub fn stats(&self) -> Vec<LinkStats> {
        self.0.shared.links().iter().map(|link| link.stats()).collect()
    }
}

impl Peers for PeerTransport {
    /// Connects to the recipient as [`connect_to`](Self::connect_to) does, and queues the request until the
    /// connection is established. If a node with the recipient's id is connected at another address, the
    /// request is sent there.
    fn call(
        &self,
        to: &Recipient,
        topic: Topic,
        request: Vec<Bytes>,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        match self.0.link_for(to) {
            Ok(link) => link.call(to.id, topic, request, within),
            Err(why) => Box::pin(std::future::ready(Err(PeerError::NotSent(why.to_owned())))),
        }
    }

    fn thread(&self) -> Option<Arc<dyn Host>> {
        let context = &self.0.shared.context;
        (!Arc::ptr_eq(&context.host, &context.application)).then(|| Arc::clone(&context.host))
    }

    fn link(&self, address: &Address) -> watch::Receiver<LinkState> {
        match self.0.shared.link(address) {
            Some(link) => link.watch(),
            // The limit of links is reached, so the state never changes.
            None => watch::channel(LinkState::Connecting).1,
        }
    }

    fn round_trip(&self, address: &Address) -> Option<Duration> {
        let stats = self.0.shared.link(address)?.stats();
        if matches!(stats.state, LinkState::Up(_)) { stats.round_trip } else { None }
    }
}

impl Inner {
    fn address(&self) -> Address {
        Arc::clone(&self.shared.context.options.address)
    }

    /// The link for a request. Prefers the recipient's address, but uses another link if the
    /// recipient's id is connected only there. Otherwise members that have all moved could not
    /// elect a leader to record their new addresses.
    fn link_for(&self, to: &Recipient) -> Result<Arc<OutboundLink>, &'static str> {
        let by_address = self.maintain(&to.address);
        let Some(id) = to.id else { return by_address };
        if by_address.as_ref().is_ok_and(|link| link.is_connected_to(id)) {
            return by_address;
        }
        let by_id = self.shared.links().into_iter().find(|link| link.is_connected_to(id));
        by_id.map_or(by_address, Ok)
    }

    /// Returns the link to `address` and keeps it connected from now on.
    fn maintain(&self, address: &Address) -> Result<Arc<OutboundLink>, &'static str> {
        let shared = &self.shared;
        if shared.is_shut_down() {
            return Err("this node has shut down");
        }
        if *address == shared.context.options.address {
            return Err("the address is this node's own");
        }
        let link = shared.link(address).ok_or("this node has too many links")?;
        let mut task = link.task.lock();
        if task.is_none() {
            let maintain = maintain(Arc::clone(shared), Arc::clone(&link));
            *task = Some(shared.spawn("peer link", Box::pin(maintain)));
        }
        drop(task);
        Ok(link)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.deadlines.get_mut().abort();
        if let Some(task) = self.tls_files.get_mut() {
            task.abort();
        }
        for link in self.shared.links() {
            link.close("this node has shut down", true);
        }
        // Inbound connections have their own tasks.
        self.shared.shut_down();
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTransport").field("links", &self.shared.links()).finish_non_exhaustive()
    }
}
