//! What the subscribers add to the health of a node, and in which phase of its shutdown each of them stops.

use catga_host::timeout;

use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::part::{Part, Phase, Shutdown, Stopping};
use crate::command::Commands;
use crate::command::catalog::Catalog;
use crate::subscribers::Subscriptions;

/// The subscribers of a running node.
pub(crate) struct Subscribers<'a> {
    pub(crate) all: &'a Subscriptions,
    pub(crate) commands: &'a Commands,
    /// Tells whether the program has a saga that a delivery could call.
    pub(crate) catalog: &'a Catalog,
}

impl Part for Subscribers<'_> {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.all.warnings());
        found.extend(self.all.ownerless_findings(self.commands));
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        match phase {
            Phase::FinishDeliveries => Some(Box::pin(self.stop_callers_of_sagas(shutdown.node))),
            Phase::FinishNodeDeliveries => Some(Box::pin(self.all.stop_node_subscribers())),
            Phase::Flush => Some(Box::pin(self.all.finish(&shutdown.node.host))),
            _ => None,
        }
    }
}

impl Subscribers<'_> {
    /// Stops the cluster-wide subscribers and, if the program has sagas, the `each = "node"` subscribers that store a
    /// cursor. This happens before the sagas stop, because a running delivery may still call one.
    async fn stop_callers_of_sagas(&self, node: &NodeContext) {
        let until = node.host.now().saturating_add(node.limits.drain_wait / 2);
        self.all.stop_owned().await;
        if self.catalog.sagas().next().is_some() {
            let stopped = self.all.stop_durable_node_subscribers();
            // Wait only until half of `drain_wait` has passed, so that a slow delivery does not delay the leadership
            // transfer, which comes later in the shutdown.
            let left = until.saturating_sub(node.host.now());
            let _ = timeout(&*node.host, left, stopped).await;
        }
    }
}
