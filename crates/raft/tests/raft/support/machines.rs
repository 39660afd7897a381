use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_host::{BoxFuture, Host};
use catga_journal::{Applier, Log, LogIndex, Replica, Role};
use catga_raft::{
    Address, LogStorage, Node, NodeId, Options, Peer, PeerTransport, Peers, RaftLog, SnapshotFiles,
    StorageContext, StorageOptions, Store, StoreId, TransportOptions,
};
use catga_virtual_host::disk::SimDisk;
use catga_virtual_host::network::SimNetwork;
use catga_virtual_host::{Trace, VirtualHost};
use catga_vocabulary::NodeName;

use super::ms;
use super::traffic::Traffic;

/// Machines in one network, and the nodes that run on some of them. A node is a [`RaftLog`], or a
/// journal on one. Nodes are numbered from 0 here and from 1 in Raft.
pub(crate) struct Machines<L> {
    pub(crate) network: SimNetwork,
    pub(crate) hosts: Vec<Arc<VirtualHost>>,
    pub(crate) traffic: Traffic,
    pub(crate) nodes: Vec<RefCell<Option<Running<L>>>>,
}

pub(crate) struct Running<L> {
    pub(crate) node: Arc<L>,
    /// Dropping the last clone closes the connections.
    _transport: PeerTransport,
}

/// A node with a Raft log.
pub(crate) trait HasLog {
    fn raft_log(&self) -> &RaftLog;
}

impl HasLog for RaftLog {
    fn raft_log(&self) -> &RaftLog {
        self
    }
}

impl HasLog for Replica<RaftLog> {
    fn raft_log(&self) -> &RaftLog {
        self.log()
    }
}

pub(crate) fn name(node: usize) -> String {
    format!("node{}", node + 1)
}

pub(crate) fn address(node: usize) -> Address {
    format!("{}:5001", name(node)).into()
}

pub(crate) fn peer(node: usize) -> Peer {
    let id = node as NodeId + 1;
    Peer { name: NodeName::new(name(node)), id, store: StoreId(u128::from(id)) }
}

pub(crate) fn member(node: usize) -> (NodeId, Node) {
    let Peer { name, id, store } = peer(node);
    (id, Node::new(name, address(node).to_string(), store))
}

impl<L: HasLog> Machines<L> {
    pub(crate) fn new(count: usize, seed: u64, trace: Trace) -> Self {
        let network = SimNetwork::new(seed, trace);
        let machine = |node: usize| {
            let seed = seed * 10 + node as u64;
            let disk = SimDisk::new(seed);
            disk.set_sync_time(ms(1)..=ms(2));
            VirtualHost::in_network(seed, disk, &network, &name(node))
        };
        let hosts = (0..count).map(machine).collect();
        let nodes = (0..count).map(|_| RefCell::default()).collect();
        Self { network, hosts, traffic: Traffic::default(), nodes }
    }

    /// Starts `node` with the data on its disk, as `open` says.
    pub(crate) async fn boot(&self, node: usize, open: impl AsyncFnOnce(Opening) -> Arc<L>) {
        let host: Arc<dyn Host> = self.hosts[node].clone();
        let mut options = TransportOptions::new("raft", peer(node), address(node));
        options.upgrade = false;
        let transport = PeerTransport::new(Arc::clone(&host), options);
        let listener = host.listen(([0, 0, 0, 0], 5001).into()).await.expect("a free port");
        let accepting = transport.clone();
        drop(host.spawn("listen", Box::pin(async move { accepting.listen(listener).await })));
        transport.connect_to(&(0..self.hosts.len()).map(address).collect::<Vec<_>>());
        let options = Options::new(peer(node).id, host.random());
        let peers = self.traffic.over(address(node), &transport);
        let opened = open(Opening { host, options, peers }).await;
        transport.serve(self.traffic.before(opened.raft_log().serve()));
        self.nodes[node].replace(Some(Running { node: opened, _transport: transport }));
    }

    /// Ends the process of `node`, and with `power` that of its machine.
    pub(crate) async fn stop(&self, node: usize, power: bool) {
        let running = self.nodes[node].take();
        match power {
            true => self.hosts[node].power_cut().await,
            false => self.hosts[node].crash().await,
        }
        drop(running);
    }

    pub(crate) fn running(&self, node: usize) -> Option<Arc<L>> {
        self.nodes[node].borrow().as_ref().map(|running| Arc::clone(&running.node))
    }

    pub(crate) fn at(&self, node: usize) -> Arc<L> {
        self.running(node).expect("the node runs")
    }

    /// The leader of the newest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let known = |node| Some((self.running(node)?.raft_log().leadership(), node));
        let known = (0..self.hosts.len()).filter_map(known);
        let leaders = known.filter(|(leadership, _)| leadership.role == Role::Leader);
        leaders.max_by_key(|(leadership, _)| leadership.term).map(|(_, node)| node)
    }

    /// Waits until `condition` holds; panics after 30 s.
    #[track_caller]
    pub(crate) fn wait_for(
        &self,
        what: &str,
        condition: impl Fn() -> bool,
    ) -> impl Future<Output = ()> {
        let caller = std::panic::Location::caller();
        async move {
            let start = tokio::time::Instant::now();
            while !condition() {
                assert!(start.elapsed() < ms(30_000), "{caller}: no {what} in time");
                tokio::time::sleep(ms(1)).await;
            }
        }
    }
}

/// A node that starts.
pub(crate) struct Opening {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) options: Options,
    peers: Arc<dyn Peers>,
}

impl Opening {
    /// Opens the log on the node's disk, with the newest snapshot that `holds` covers.
    pub(crate) async fn log(self, applier: impl Applier, holds: Option<LogIndex>) -> RaftLog {
        let Self { host, options, peers } = self;
        let store = open_store(&host, holds).await;
        let opened = RaftLog::open(&host, options, store, peers, Box::new(applier)).await;
        opened.expect("an open log")
    }
}

/// Opens the log's files on the disk of `host`, with the newest snapshot that `holds` covers.
pub(crate) async fn open_store(host: &Arc<dyn Host>, holds: Option<LogIndex>) -> Store<LogStorage> {
    let (dir, files) = (Path::new("/data/snapshots"), host.files());
    files.create_dir(dir).await.expect("a directory");
    let mut storage = StorageOptions::default();
    // A start reads whole segments.
    storage.segment_bytes = 1 << 20;
    let log = LogStorage::open(host, host.files(), Path::new("/data/log"), storage).await;
    let log = log.expect("a valid log");
    let snapshots = SnapshotFiles::open(host, files, dir.into(), holds, log.purged());
    let snapshots = Arc::new(snapshots.expect("no snapshot, or a valid one"));
    Store { log: log.clone(), snapshots, context: Arc::new(OnDisk(log)) }
}

/// Only the log's files need closing.
struct OnDisk(LogStorage);

impl StorageContext for OnDisk {
    fn is_full(&self) -> bool {
        self.0.is_full()
    }

    fn last_sync_time(&self) -> std::time::Duration {
        self.0.last_sync_time()
    }

    fn busy_time(&self) -> std::time::Duration {
        self.0.busy_time()
    }

    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        self.0.last_followed_by(kept_bytes, checkpoint.index)
    }

    fn ended(&self) -> BoxFuture<'_, io::Error> {
        Box::pin(self.0.ended())
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.shutdown())
    }
}
