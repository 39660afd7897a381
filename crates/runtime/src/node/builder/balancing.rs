use catga_core::{Command, Layer};

use super::Builder;
use crate::{Backend, Node, StartError, StartFault};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// The current backend, so that another backend can build on it.
    #[doc(hidden)]
    pub fn current_backend(&self) -> &B {
        &self.backend
    }

    /// Runs handlers on the node that is called, so that the leader only orders their effects. That spreads slow
    /// handlers over all nodes, and costs a second round trip to the leader.
    ///
    /// Nodes on NATS, PostgreSQL or Redis are always balanced. A Raft cluster may mix balanced and other nodes. A node
    /// without peers is not affected.
    #[must_use]
    pub fn balanced(mut self) -> Self {
        self.options.is_balanced = true;
        self
    }

    /// Declares that other nodes have the handler of the command `M`, and makes this node [balanced](Self::balanced).
    /// The node forwards each call to one of them, and fails over to another. The edge layers that were added before
    /// run on this node.
    ///
    /// The handler must take a `Tx` or be a saga. If a service of this node handles `M`, this has no effect.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "order.ship")]
    /// # struct ShipOrder {}
    /// let api_node = Catga::builder().remote::<ShipOrder>();
    /// ```
    #[must_use]
    pub fn remote<M: Command>(mut self) -> Self {
        let edge = self.edge.clone();
        self.options.remote_steps.push(Box::new(move |assembly| assembly.add_remote::<M, E>(edge)));
        self.balanced()
    }
}

/// Fetches the announcements of the peers of a balanced node, and then announces the node.
///
/// # Errors
/// When no single node could run all sagas. The node is stopped then.
pub(super) async fn join_peers(node: &Node) -> Result<(), StartError> {
    let committer = &node.0.committer;
    let Some(balance) = &committer.balance else { return Ok(()) };
    committer.exchange_announcements().await;
    if let Some(peer) = balance.directory.peer_with_other_sagas() {
        // The agenda does not run yet, and the shutdown waits for it.
        let agenda = node.0.host.spawn("agenda", Box::pin(node.0.agenda.clone().run()));
        node.shutdown().await;
        agenda.await;
        let sagas: Vec<_> = node.0.agenda.catalog.sagas().collect();
        return Err(StartError::new(vec![StartFault::BadOption {
            option: "sagas",
            value: sagas.join(", "),
            why: format!(
                "{peer} has other sagas, and one node runs all sagas of a cluster: give the nodes that have \
                 sagas the same ones"
            ),
        }]));
    }
    committer.announce().await;
    Ok(())
}

pub(super) fn without_peers(command: &str) -> StartError {
    StartError::new(vec![StartFault::BadOption {
        option: "remote",
        value: command.to_owned(),
        why: "this node has no peers that could handle it: add its service, or a backend with several nodes"
            .to_owned(),
    }])
}
