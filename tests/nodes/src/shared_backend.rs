use std::sync::Arc;

use catga::Fault;
use catga::backend::{Backend, Parts};
use catga::status::NodeName;
use catga_host::Host;
use catga_journal::{Replica, ReplicaOptions};

use crate::shared_log::SharedLog;
use crate::simulated_peers::SimulatedPeers;

/// The backend of one node on a [`SharedLog`].
#[derive(Debug)]
pub struct SharedBackend {
    pub(crate) log: SharedLog,
    pub(crate) peers: Option<Arc<SimulatedPeers>>,
    pub(crate) node: usize,
}

impl SharedBackend {
    /// Makes the node a single process.
    pub fn without_peers(self) -> Self {
        Self { peers: None, ..self }
    }
}

impl Backend for SharedBackend {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let options = ReplicaOptions::new(node).with_incarnation(7).with_doubtful_max(0);
        let replica =
            Replica::open(host, options, async |applier| Ok(self.log.open(self.node, applier)));
        let parts = Parts::new(replica.await?);
        Ok(match self.peers {
            Some(peers) => parts.with_peers(peers.link(self.node)),
            None => parts,
        })
    }
}
