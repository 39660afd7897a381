//! Lets code without a `Tx` see each acknowledged write in a projection.
//!
//! `View::read` cannot wait. So if a service has a projection, the node waits before it runs the service's code.

use catga_host::timeout;
use catga_vocabulary::Fault;

use super::Views;
use crate::base::context::{NodeContext, not_reached};
use crate::base::reads::Reads;

impl Views {
    /// True if code of the service must [`catch_up`](Self::catch_up) before it runs.
    pub(crate) fn must_catch_up(&self, node: &NodeContext) -> bool {
        let reads = Reads::current(node);
        if !self.has_projection || reads == Reads::Local {
            return false;
        }
        reads.watches_views() || !node.is_confirmed() || !self.are_at(node.journal.applied().get())
    }

    /// Waits until the views have each acknowledged write.
    ///
    /// The other reads of the code still wait for themselves: unlike a query, it may write or call out before it reads.
    pub(crate) async fn catch_up(&self, node: &NodeContext) -> Result<(), Fault> {
        if !node.is_confirmed() {
            node.confirm_read(node.limits.deadline).await?;
        }
        self.reach_applied(node).await
    }

    /// Waits for at most `limits.visible_wait` until the views have all that `node` has applied now.
    pub(crate) async fn reach_applied(&self, node: &NodeContext) -> Result<(), Fault> {
        let applied = node.journal.applied().get();
        let reached = timeout(&*node.host, node.limits.visible_wait, self.reach(applied)).await;
        reached.map_err(|_| not_reached(&format!("position {}", node.position(applied))))
    }
}
