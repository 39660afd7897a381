//! Balanced execution: any node runs handlers, and the leader only orders their effects.
//!
//! `docs/internals/balanced.md` describes the path of a command, and which node owns subscribers and jobs.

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

use catga_core::NodeName;

use crate::base::context::NodeContext;
use crate::command::forward::RequestBatcher;
use crate::command::sends::SendCount;

/// The additional state of a balanced node.
#[derive(Debug)]
pub(crate) struct Balance {
    pub(crate) directory: Directory,
    pub(crate) last_head: LastHead,
    /// Separate batchers, since the response to a batch waits for its slowest request.
    pub(crate) heads: Arc<RequestBatcher>,
    pub(crate) effects: Arc<RequestBatcher>,
}

/// Knows which work this node owns, and what its peers can run. Unless the node is balanced, the leader owns all.
#[derive(Debug)]
pub(crate) struct Balancer {
    pub(super) node: Arc<NodeContext>,
    /// Some on a balanced node, which runs handlers even as a follower.
    pub(crate) balance: Option<Balance>,
    /// The leader tells this count to its followers.
    sends: Arc<SendCount>,
}

impl Balancer {
    /// A balanced node has an announcement.
    pub(super) fn new(
        node: Arc<NodeContext>,
        own: Option<Announcement>,
        sends: Arc<SendCount>,
    ) -> Self {
        let balance = node.peers.as_ref().zip(own).map(|(peers, own)| {
            let batcher = || RequestBatcher::new(node.host.clone(), peers.clone());
            let directory = Directory::new(own);
            let last_head = LastHead::default();
            Balance { directory, last_head, heads: batcher(), effects: batcher() }
        });
        Self { node, balance, sends }
    }

    /// True if this node runs handlers and sends their effects to the leader.
    pub(crate) fn is_balanced_follower(&self) -> bool {
        self.balance.is_some() && !self.node.leads()
    }

    /// True if `peer` has announced that it also runs commands as a follower.
    pub(crate) fn takes_commands(&self, peer: &NodeName) -> bool {
        self.balance.as_ref().is_some_and(|balance| balance.directory.knows(peer))
    }
}
