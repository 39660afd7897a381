//! Complete cluster nodes on simulated machines: runtime, journal, log on disk, transport and
//! bootstrap, or with their journal on a simulated server. One seed decides a run.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, Cluster, DataDir, NodeName, Servers, StartError};
use catga_host::Host;
use catga_tape::simulated::Server;
use catga_testkit::disk::SimDisk;
use catga_testkit::network::SimNetwork;
use catga_testkit::{VirtualHost, Wait};

use crate::orders::Orders;

pub(crate) const CLUSTER: &str = "test";

const DATA: &str = "/data";

/// Simulated machines in one network.
#[derive(Debug)]
pub struct Machines {
    /// The network between them.
    pub network: SimNetwork,
    hosts: Vec<Arc<VirtualHost>>,
    server: Option<Server>,
}

/// Returns the name of machine `number` and of its node.
pub fn name(number: usize) -> String {
    format!("node{}", number + 1)
}

/// Returns the URL of the node on machine `number`.
pub fn endpoint(number: usize) -> String {
    format!("http://{}:5001", name(number))
}

/// Returns the index of the first node that reports to lead.
///
/// # Panics
/// If no node leads.
pub fn leader(nodes: &[Node]) -> usize {
    nodes.iter().position(|node| node.cluster().status().is_leader).expect("one leads")
}

impl Machines {
    /// Creates `count` machines whose random choices follow from `seed`.
    pub fn new(test: &VirtualHost, seed: u64, count: usize) -> Self {
        let network = SimNetwork::new(seed, test.trace());
        let host = |number: usize| {
            let seed = seed * 100 + number as u64;
            let disk = SimDisk::new(seed);
            disk.set_sync_time(Duration::from_millis(1)..=Duration::from_millis(2));
            VirtualHost::in_network(seed, disk, &network, &name(number))
        };
        let hosts = (0..count).map(host).collect();
        Self { network, hosts, server: None }
    }

    /// Creates `count` machines and a simulated server, on which their nodes can have the journal.
    pub fn with_server(test: &Arc<VirtualHost>, seed: u64, count: usize) -> Self {
        let machines = Self::new(test, seed, count);
        Self { server: Some(Server::new(test.clone(), seed)), ..machines }
    }

    /// Returns the simulated server.
    ///
    /// # Panics
    /// If the machines were created without one.
    pub fn server(&self) -> &Server {
        self.server.as_ref().expect("the machines have no server: use `Machines::with_server`")
    }

    /// Connects a new process of the node `name` on machine `number` to the server.
    pub fn connect(&self, number: usize, name: &str) -> Servers {
        let host: Arc<dyn Host> = self.hosts[number].clone();
        let (store, courier) = self.server().connect(&host, NodeName::new(name));
        Servers::connected(store, courier)
    }

    /// Returns machine `number`.
    pub fn host(&self, number: usize) -> &Arc<VirtualHost> {
        &self.hosts[number]
    }

    /// Cuts the power of machine `number`, and its connection to the server. Turns the power on again.
    pub async fn power_cycle(&self, number: usize) {
        if let Some(server) = &self.server {
            server.disconnect(&NodeName::new(name(number)));
        }
        self.hosts[number].power_cut().await;
        self.hosts[number].power_on();
    }

    /// Replaces machine `number` by one with an empty disk.
    pub async fn wipe(&mut self, number: usize) {
        self.hosts[number].power_cut().await;
        let seed = self.hosts[number].seed() + 1_000_000;
        let disk = SimDisk::new(seed);
        let wiped = VirtualHost::in_network(seed, disk, &self.network, &name(number));
        self.hosts[number] = wiped;
    }

    /// Returns the configuration of the node on machine `number` for a cluster of the first
    /// `members` machines.
    pub fn cluster(&self, number: usize, members: usize) -> Cluster {
        self.cluster_at(number, (0..members).map(endpoint))
    }

    /// Returns the configuration of the node on machine `number` for a cluster of `members`.
    pub fn cluster_at(&self, number: usize, members: impl Iterator<Item = String>) -> Cluster {
        Cluster::new(CLUSTER, members).name(name(number)).data_dir(DATA).trust_network()
    }

    /// Returns a builder of the node on machine `number`, with the order service.
    pub fn builder(&self, number: usize) -> Builder {
        let builder = Catga::builder().host(self.hosts[number].clone());
        builder.service(|n| Orders { book: n.projection() })
    }

    /// Starts the order service on machine `number` with the configuration `cluster`.
    ///
    /// # Errors
    /// If the node does not start.
    pub async fn start(&self, number: usize, cluster: Cluster) -> Result<Node, StartError> {
        self.builder(number).cluster(cluster).start().await
    }

    /// Starts the order service on machine `number` as a single process.
    ///
    /// # Errors
    /// If the node does not start.
    pub async fn start_alone(&self, number: usize) -> Result<Node, StartError> {
        self.builder(number).name(name(number)).data_dir(DataDir::new(DATA)).start().await
    }

    /// Starts a cluster of the first `members` machines.
    ///
    /// # Panics
    /// If a node does not start.
    pub async fn start_all(&self, members: usize) -> Vec<Node> {
        self.start_all_with(members, |cluster| cluster).await
    }

    /// Starts a cluster of the first `members` machines, with changes to each configuration.
    ///
    /// # Panics
    /// If a node does not start.
    pub async fn start_all_with(
        &self,
        members: usize,
        configure: impl Fn(Cluster) -> Cluster,
    ) -> Vec<Node> {
        let start = |number| self.start(number, configure(self.cluster(number, members)));
        let started = futures_util::future::join_all((0..members).map(start)).await;
        started.into_iter().map(|node| node.expect("a node of a cluster starts")).collect()
    }

    /// Waits in simulated time until `holds`.
    ///
    /// # Panics
    /// After a simulated minute.
    pub async fn wait_until(&self, what: &str, holds: impl FnMut() -> bool) {
        Wait::secs(60).until(what, holds).await;
    }
}
