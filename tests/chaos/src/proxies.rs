mod pipe;
mod sender;

use std::net::{Ipv4Addr, SocketAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::pipe::pipe;

/// A TCP proxy for each node, for machines that do not allow network namespaces. The nodes get the
/// proxies' addresses as those of the members; the sender of a connection is identified by the
/// owner of its socket.
///
/// A cut link stops bytes, not packets: connections are still accepted, but carry no data. The proxies stop when this
/// is dropped.
#[derive(Debug)]
pub(crate) struct Proxies {
    /// Address of each node's proxy.
    addresses: Vec<SocketAddr>,
    states: watch::Sender<LinkStates>,
    /// Aborted when dropped.
    _at_work: JoinSet<()>,
}

/// State of a link from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Link {
    /// Bytes arrive immediately.
    #[default]
    Healthy,
    /// Bytes are held back until the link is healed.
    Cut,
    /// Bytes arrive after a delay.
    Delayed(Duration),
    /// Bytes arrive a few at a time.
    Throttled,
}

/// State of all links, by sender and receiver.
#[derive(Clone, Debug)]
struct LinkStates {
    links: Arc<[Vec<Link>]>,
    resets: Arc<[Vec<u64>]>,
}

impl LinkStates {
    fn of(nodes: usize) -> Self {
        let links = vec![vec![Link::Healthy; nodes]; nodes].into();
        Self { links, resets: vec![vec![0; nodes]; nodes].into() }
    }

    fn link(&self, (from, to): (usize, usize)) -> Link {
        self.links[from][to]
    }

    /// Returns the number of resets in both directions.
    fn resets(&self, (from, to): (usize, usize)) -> u64 {
        self.resets[from][to] + self.resets[to][from]
    }
}

impl Proxies {
    /// Starts a proxy for each of `nodes`.
    ///
    /// # Errors
    /// If a proxy cannot listen.
    pub(crate) fn start(nodes: &[SocketAddr]) -> Result<Self> {
        let (states, seen) = watch::channel(LinkStates::of(nodes.len()));
        let (mut addresses, mut tasks) = (Vec::new(), JoinSet::new());
        for (to, node) in nodes.iter().copied().enumerate() {
            let listener = StdListener::bind((Ipv4Addr::LOCALHOST, 0)).context("bind a proxy")?;
            listener.set_nonblocking(true)?;
            addresses.push(listener.local_addr()?);
            let listener = TcpListener::from_std(listener)?;
            tasks.spawn(serve(listener, to, node, seen.clone()));
        }
        Ok(Self { addresses, states, _at_work: tasks })
    }

    /// Returns the additional environment variables of a node.
    pub(crate) fn variables(&self, node: usize) -> [(&'static str, String); 2] {
        let url = |address: &SocketAddr| format!("http://{address}");
        let members: Vec<_> = self.addresses.iter().map(url).collect();
        let own = url(&self.addresses[node]);
        [("CLUSTER_MEMBERS", members.join(",")), ("CLUSTER_ADDRESS", own)]
    }

    /// Changes the state of links.
    pub(crate) fn set(&self, changed: &[(usize, usize)], link: Link) {
        self.states.send_modify(|states| {
            let mut links = states.links.to_vec();
            changed.iter().for_each(|(from, to)| links[*from][*to] = link);
            states.links = links.into();
        });
    }

    /// Resets all connections between these nodes in both directions.
    pub(crate) fn reset(&self, between: &[(usize, usize)]) {
        self.states.send_modify(|states| {
            let mut resets = states.resets.to_vec();
            between.iter().for_each(|(from, to)| resets[*from][*to] += 1);
            states.resets = resets.into();
        });
    }

    pub(crate) fn heal(&self) {
        self.states.send_modify(|states| {
            states.links = LinkStates::of(states.links.len()).links;
        });
    }
}

/// Forwards connections to the node `to` until dropped.
async fn serve(
    listener: TcpListener,
    to: usize,
    node: SocketAddr,
    seen: watch::Receiver<LinkStates>,
) {
    let mut connections = JoinSet::new();
    loop {
        // The client has closed the connection.
        let Ok((dialed, peer)) = listener.accept().await else { continue };
        let seen = seen.clone();
        connections.spawn(async move {
            // The sender may have died.
            let Some(from) = sender::node_of(peer) else { return };
            let Ok(reached) = TcpStream::connect(node).await else { return };
            pipe(dialed, reached, (from, to), seen).await;
        });
        while connections.try_join_next().is_some() {}
    }
}
