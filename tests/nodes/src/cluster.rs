//! The harness for whole nodes in one process. One seed decides a run.

use std::pin::Pin;
use std::sync::Arc;

use catga::backend::Backend;
use catga::errors::StartError;
use catga::prelude::*;
use catga::status::NodeName;
use catga::{Builder, Cluster, Layer, Servers};
use catga_host::Host;
use catga_tape::simulated::Server;
use catga_testkit::disk::SimDisk;
use catga_testkit::network::SimNetwork;
use catga_testkit::{VirtualHost, Wait};
use futures_util::future::join_all;

use crate::shared_log::SharedLog;
use crate::simulated_peers::SimulatedPeers;
use crate::{SharedBackend, ms};

/// The names of the first three nodes.
pub const NAMES: [&str; 3] = ["node1", "node2", "node3"];

pub(crate) const CLUSTER: &str = "test";

const DATA: &str = "/data";

/// It is boxed here, so that the test programs do not compile the start of a node again.
type Starting = Pin<Box<dyn Future<Output = Result<Node, StartError>>>>;

/// Simulated machines, numbered from 0, on which a test starts and stops nodes.
///
/// The test owns the nodes. A method panics if it needs another kind of journal than the cluster has.
#[derive(Debug)]
pub struct TestCluster {
    journal: Journal,
    hosts: Vec<Arc<VirtualHost>>,
    /// The number of initial members of a Raft cluster.
    members: usize,
}

#[derive(Debug)]
enum Journal {
    Memory(SharedLog, Arc<SimulatedPeers>),
    Raft(SimNetwork),
    Server(SimNetwork, Server),
}

/// Returns the name of machine `number` and of its node.
pub fn name(number: usize) -> String {
    format!("node{}", number + 1)
}

/// Returns the URL of the node on machine `number`.
pub fn endpoint(number: usize) -> String {
    format!("http://{}:5001", name(number))
}

/// Returns the index of the first node that reports to lead, and panics without one.
pub fn leader(nodes: &[Node]) -> usize {
    nodes.iter().position(|node| node.cluster().status().is_leader).expect("a node leads")
}

impl TestCluster {
    /// Three nodes that share the machine `host` and a journal in memory. The test chooses the leader with
    /// [`log`](Self::log), and lost calls with [`peers`](Self::peers). The first node leads at first.
    pub fn in_memory(host: &Arc<VirtualHost>) -> Self {
        let log = SharedLog::new(&NAMES);
        let peers = SimulatedPeers::new(host.clone(), log.clone());
        Self { journal: Journal::Memory(log, peers), hosts: vec![host.clone(); 3], members: 3 }
    }

    /// `count` machines with Raft logs on their disks. The first three are the initial members.
    pub fn on_raft(test: &VirtualHost, seed: u64, count: usize) -> Self {
        let network = SimNetwork::new(seed, test.trace());
        let host = |number: usize| {
            let seed = seed * 100 + number as u64;
            let disk = SimDisk::new(seed);
            disk.set_sync_time(ms(1)..=ms(2));
            VirtualHost::in_network(seed, disk, &network, &name(number))
        };
        let hosts = (0..count).map(host).collect();
        Self { journal: Journal::Raft(network), hosts, members: count.min(3) }
    }

    /// `count` machines whose journal is on a simulated [`server`](Self::server).
    pub fn on_server(test: &Arc<VirtualHost>, seed: u64, count: usize) -> Self {
        let cluster = Self::on_raft(test, seed, count);
        let journal = Journal::Server(cluster.network().clone(), Server::new(test.clone(), seed));
        Self { journal, ..cluster }
    }

    /// Makes the first `members` machines the initial members of the Raft cluster.
    pub fn with_members(self, members: usize) -> Self {
        Self { members, ..self }
    }

    /// Starts the node `number` with the services of `builder`, and panics if that fails.
    pub async fn start(&self, number: usize, builder: Builder) -> Node {
        let started = self.try_start(number, builder).await;
        started.unwrap_or_else(|error| panic!("{}: {error}", name(number)))
    }

    /// Starts the node `number`, for a test that expects an error or cancels the start.
    pub fn try_start(&self, number: usize, builder: Builder) -> Starting {
        let builder = self.assign(number, builder);
        match &self.journal {
            Journal::Memory(..) => Box::pin(builder.backend(self.backend(number)).start()),
            Journal::Raft(_) => self.start_with(number, builder, self.config(number)),
            Journal::Server(..) => {
                let servers = self.connect(number, &name(number));
                Box::pin(builder.servers(servers).data_dir(DATA).start())
            }
        }
    }

    /// Starts a Raft node on machine `number` with another [`config`](Self::config).
    pub fn start_with(&self, number: usize, builder: Builder, config: Cluster) -> Starting {
        Box::pin(builder.host(self.hosts[number].clone()).cluster(config).start())
    }

    /// Starts the node `number` as a single process on the disk of its machine.
    pub fn start_alone(&self, number: usize, builder: Builder) -> Starting {
        Box::pin(self.assign(number, builder).data_dir(DATA).start())
    }

    /// Starts the first three nodes: in their order, or on Raft at once, since each waits for the others.
    pub async fn start_all(&self, builder: impl Fn(usize) -> Builder) -> [Node; 3] {
        if let Journal::Raft(_) = self.journal {
            return self.start_all_with(builder, |config| config).await;
        }
        let start = |number| self.start(number, builder(number));
        [start(0).await, start(1).await, start(2).await]
    }

    /// Starts the first three Raft nodes, with changes to each configuration.
    pub async fn start_all_with(
        &self,
        builder: impl Fn(usize) -> Builder,
        configure: impl Fn(Cluster) -> Cluster,
    ) -> [Node; 3] {
        let start = |it| self.start_with(it, builder(it), configure(self.config(it)));
        let mut started = join_all((0..3).map(start)).await;
        [(); 3].map(|()| started.remove(0).expect("a node of a cluster starts"))
    }

    /// Shuts a Raft node down, cycles the power of its machine, and replaces it by a new node.
    pub async fn restart(&self, nodes: &mut [Node], number: usize, new: Builder, config: Cluster) {
        nodes[number].shutdown().await;
        self.power_cycle(number).await;
        nodes[number] = self.start_with(number, new, config).await.expect("the node restarts");
    }

    /// Shuts all `nodes` down at once.
    pub async fn stop(&self, nodes: &[Node]) {
        join_all(nodes.iter().map(Node::shutdown)).await;
    }

    /// Kills the node `number`, whose disk loses nothing. In memory, only its log and its calls end.
    pub async fn kill(&self, number: usize) {
        self.disconnect(number);
        if !matches!(self.journal, Journal::Memory(..)) {
            self.hosts[number].crash().await;
        }
    }

    /// Cuts the power of machine `number`, whose disk loses unsynced writes. Its next node turns it on.
    pub async fn power_cut(&self, number: usize) {
        self.disconnect(number);
        self.hosts[number].power_cut().await;
    }

    /// Cuts the power of machine `number`, and turns it on again.
    pub async fn power_cycle(&self, number: usize) {
        self.power_cut(number).await;
        self.hosts[number].power_on();
    }

    /// Replaces machine `number` by one with an empty disk.
    pub async fn wipe(&mut self, number: usize) {
        self.power_cut(number).await;
        let seed = self.hosts[number].seed() + 1_000_000;
        let disk = SimDisk::new(seed);
        self.hosts[number] = VirtualHost::in_network(seed, disk, self.network(), &name(number));
    }

    /// Cuts the node `number` off from its peers and from the server.
    pub fn isolate(&self, number: usize) {
        match &self.journal {
            Journal::Memory(log, _) => log.isolate(number),
            Journal::Raft(network) => network.isolate(&name(number)),
            Journal::Server(network, server) => {
                server.isolate(&NodeName::new(name(number)));
                network.isolate(&name(number));
            }
        }
    }

    /// Ends all partitions, and in memory all lag.
    pub fn heal(&self) {
        match &self.journal {
            Journal::Memory(log, _) => log.heal(),
            Journal::Raft(network) => network.heal_all(),
            Journal::Server(network, server) => {
                server.heal();
                network.heal_all();
            }
        }
    }

    /// Waits until `holds`. Panics after a simulated minute, or after ten in memory, where time is cheap.
    pub async fn wait_until(&self, what: &str, holds: impl FnMut() -> bool) {
        let limit = if matches!(self.journal, Journal::Memory(..)) { 600 } else { 60 };
        Wait::secs(limit).until(what, holds).await;
    }

    /// Returns machine `number`.
    pub fn host(&self, number: usize) -> &Arc<VirtualHost> {
        &self.hosts[number]
    }

    /// Gives `builder` the name and the machine of the node `number`, for a test that sets the backend itself.
    pub fn assign<B: Backend, E: Layer>(
        &self,
        number: usize,
        builder: Builder<B, E>,
    ) -> Builder<B, E> {
        builder.name(name(number)).host(self.hosts[number].clone())
    }

    /// Returns the backend of the node `number` in memory.
    pub fn backend(&self, number: usize) -> SharedBackend {
        SharedBackend { log: self.log().clone(), peers: Some(self.peers().clone()), node: number }
    }

    /// Returns the Raft configuration of the node `number`. A node that is no initial member joins.
    pub fn config(&self, number: usize) -> Cluster {
        let config = self.config_at(number, (0..self.members).map(endpoint));
        if number < self.members { config } else { config.address(endpoint(number)) }
    }

    /// Returns the Raft configuration of the node `number` for a cluster of `members`.
    pub fn config_at(&self, number: usize, members: impl Iterator<Item = String>) -> Cluster {
        Cluster::new(CLUSTER, members).name(name(number)).data_dir(DATA).trust_network()
    }

    /// Connects a new process of the node `name` on machine `number` to the server.
    pub fn connect(&self, number: usize, name: &str) -> Servers {
        let host: Arc<dyn Host> = self.hosts[number].clone();
        let (store, courier) = self.server().connect(&host, NodeName::new(name));
        Servers::connected(store, courier)
    }

    /// Returns the log in memory.
    pub fn log(&self) -> &SharedLog {
        let Journal::Memory(log, _) = &self.journal else { panic!("use `TestCluster::in_memory`") };
        log
    }

    /// Returns the calls between the nodes in memory.
    pub fn peers(&self) -> &Arc<SimulatedPeers> {
        let Journal::Memory(_, it) = &self.journal else { panic!("use `TestCluster::in_memory`") };
        it
    }

    /// Returns the network between the machines.
    pub fn network(&self) -> &SimNetwork {
        match &self.journal {
            Journal::Raft(network) | Journal::Server(network, _) => network,
            Journal::Memory(..) => panic!("nodes in memory have no network: use `peers`"),
        }
    }

    /// Returns the simulated server.
    pub fn server(&self) -> &Server {
        let Journal::Server(_, it) = &self.journal else { panic!("use `TestCluster::on_server`") };
        it
    }

    /// Ends the access of the node `number` to a journal that is not on its machine.
    fn disconnect(&self, number: usize) {
        match &self.journal {
            Journal::Memory(log, _) => log.crash(number),
            Journal::Raft(_) => {}
            Journal::Server(_, server) => server.disconnect(&NodeName::new(name(number))),
        }
    }
}
