//! Balanced execution: any node runs handlers, and the leader only orders their effects, by appending them to the log.
//!
//! Balanced nodes may have different services. So each node tells its peers what it can run, and all nodes derive from
//! these announcements where each subscriber and each work item runs. `docs/internals/balanced.md` describes the path
//! of a command.
//!
//! 1. [`announcement`] lists what one node can run.
//! 2. [`polling`] exchanges announcements with all members.
//! 3. [`directory`] stores the announcements, and answers questions such as "which peer has this handler?".
//! 4. [`ownership`] assigns each subscriber, schedule, job and saga to one node.
//! 5. [`leader_head`] tracks the leader's applied offset and journal time on a follower.

mod announcement;
mod directory;
mod leader_head;
mod ownership;
mod polling;

pub(crate) use self::announcement::Announcement;
pub(crate) use self::directory::Directory;
pub(crate) use self::leader_head::LastHead;
pub(crate) use self::ownership::Workload;

use std::sync::Arc;

use catga_vocabulary::NodeName;

use crate::base::context::NodeContext;
use crate::command::forward::RequestBatcher;
use crate::command::jobs::JobCount;

/// The state that only a balanced node has.
#[derive(Debug)]
pub(crate) struct Balance {
    pub(crate) directory: Directory,
    pub(crate) last_head: LastHead,
    /// Batches the requests for the leader's *head*: its term, applied offset and journal time. The response to a batch
    /// waits for its slowest request. So these requests share no batch with `effects`, which must wait for their
    /// commit.
    pub(crate) heads: Arc<RequestBatcher>,
    /// Batches the effects that the leader is to order.
    pub(crate) effects: Arc<RequestBatcher>,
}

/// Knows which subscribers and work items this node *owns* (runs for the whole cluster), and what its peers can run.
///
/// Every node has a `Balancer`. A node that is not balanced owns all work while it leads, and none otherwise.
#[derive(Debug)]
pub(crate) struct Balancer {
    pub(super) node: Arc<NodeContext>,
    /// `Some` on a balanced node, which runs handlers even as a follower.
    pub(crate) balance: Option<Balance>,
    /// The estimated number of waiting jobs. The leader reports its estimate in each head, and followers adopt it.
    sends: Arc<JobCount>,
}

impl Balancer {
    /// Creates the balancer. `own` is this node's announcement. The node is balanced only if `own` is `Some` and the
    /// node has peers.
    pub(super) fn new(
        node: Arc<NodeContext>,
        own: Option<Announcement>,
        sends: Arc<JobCount>,
    ) -> Self {
        let balance = node.peers.as_ref().zip(own).map(|(peers, own)| {
            let batcher = || RequestBatcher::new(node.host.clone(), peers.clone());
            let directory = Directory::new(own);
            let last_head = LastHead::default();
            Balance { directory, last_head, heads: batcher(), effects: batcher() }
        });
        Self { node, balance, sends }
    }

    /// True if this node runs handlers itself, and sends their effects to the leader.
    pub(crate) fn is_balanced_follower(&self) -> bool {
        self.balance.is_some() && !self.node.leads()
    }

    /// True if `peer` has announced itself as a balanced node, and so runs commands even as a follower.
    pub(crate) fn takes_commands(&self, peer: &NodeName) -> bool {
        self.balance.as_ref().is_some_and(|balance| balance.directory.knows(peer))
    }
}
