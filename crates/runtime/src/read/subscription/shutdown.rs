//! Stops the subscribers of a node.

use std::sync::Arc;

use catga_host::Host;

use super::{SIGNALLED, Subscription, Subscriptions};

impl Subscriptions {
    /// Stops the cluster-wide subscribers after their current delivery and waits until their cursors are
    /// recorded.
    pub(crate) async fn stop_owned(&self) {
        stop(self.cluster_wide()).await;
    }

    /// Stops the node subscribers after their current delivery.
    pub(crate) async fn stop_node_subscribers(&self) {
        stop(self.all.iter().filter(|subscription| !subscription.is_cluster_wide())).await;
    }

    /// Stops only those that store a cursor, and so get the remaining events after a restart.
    pub(crate) async fn stop_durable_node_subscribers(&self) {
        stop(self.all.iter().filter(|subscription| subscription.node_cursor.get().is_some())).await;
    }

    /// Makes the cursors of the stopped node subscribers durable.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        self.cursors.finish(host).await;
    }
}

async fn stop<'a>(subscriptions: impl Iterator<Item = &'a Arc<Subscription>> + Clone) {
    subscriptions.clone().for_each(|subscription| subscription.draining.advance(SIGNALLED));
    for subscription in subscriptions {
        subscription.ended.reach(SIGNALLED).await;
    }
}
