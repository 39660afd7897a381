//! Stops the subscribers when the node shuts down.
//!
//! The node stops them in groups. The cluster-wide subscribers (`each = "cluster"`) go first, so that their cursors are
//! recorded before another node takes them over. The node subscribers (`each = "node"`) go last, so that they still get
//! the latest events. If the program has sagas, the node subscribers that store a cursor stop earlier, since their
//! deliveries may call a saga.

use std::sync::Arc;

use catga_host::Host;

use super::{DRAINING, SIGNALLED, Subscription, Subscriptions};

impl Subscriptions {
    /// Stops the cluster-wide subscribers after their current delivery, and waits until their cursors are recorded.
    pub(crate) async fn stop_owned(&self) {
        self.stop(Subscription::is_cluster_wide).await;
    }

    /// Stops the node subscribers after their current delivery.
    pub(crate) async fn stop_node_subscribers(&self) {
        self.stop(|subscription| !subscription.is_cluster_wide()).await;
    }

    /// Stops the node subscribers that store a cursor. They can stop early, since they get the remaining events after
    /// a restart.
    pub(crate) async fn stop_durable_node_subscribers(&self) {
        self.stop(|subscription| subscription.node_cursors.get().is_some()).await;
    }

    /// Makes the cursors of the stopped node subscribers durable.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        self.cursors.finish(host).await;
    }

    /// Stops each subscription for which `must_stop` is true, and waits until their tasks have ended.
    async fn stop(&self, must_stop: fn(&Subscription) -> bool) {
        let stopping: Vec<_> =
            self.all.iter().filter(|subscription| must_stop(subscription)).collect();

        // All are signalled before the first wait, so that they finish their deliveries in parallel.
        for subscription in &stopping {
            subscription.interruptions.advance(DRAINING);
        }
        for subscription in &stopping {
            subscription.ended.reach(SIGNALLED).await;
        }
    }
}
