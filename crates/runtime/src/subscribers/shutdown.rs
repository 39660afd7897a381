//! Stops the subscribers of a node.

use std::sync::Arc;

use catga_host::Host;

use super::{DRAINING, SIGNALLED, Subscription, Subscriptions};

impl Subscriptions {
    /// Stops the cluster-wide subscribers after their current delivery and waits until their cursors are
    /// recorded.
    pub(crate) async fn stop_owned(&self) {
        self.stop(Subscription::is_cluster_wide).await;
    }

    /// Stops the node subscribers after their current delivery.
    pub(crate) async fn stop_node_subscribers(&self) {
        self.stop(|subscription| !subscription.is_cluster_wide()).await;
    }

    /// Stops only those that store a cursor, and so get the remaining events after a restart.
    pub(crate) async fn stop_durable_node_subscribers(&self) {
        self.stop(|subscription| subscription.node_cursors.get().is_some()).await;
    }

    /// Makes the cursors of the stopped node subscribers durable.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        self.cursors.finish(host).await;
    }

    async fn stop(&self, is_stopped: fn(&Subscription) -> bool) {
        let stopped: Vec<_> = self.all.iter().filter(|it| is_stopped(it)).collect();
        stopped.iter().for_each(|subscription| subscription.interruptions.advance(DRAINING));
        for subscription in &stopped {
            subscription.ended.reach(SIGNALLED).await;
        }
    }
}
