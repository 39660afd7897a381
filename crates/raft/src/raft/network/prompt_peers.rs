//! Chooses the followers that a quorum does not need: those that answer after the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::PeerClient;
use crate::NodeId;

/// The followers that get each request at once, with how far their answers have reached.
pub(crate) struct PromptPeers<T>(Arc<Mutex<BTreeMap<NodeId, T>>>);

impl<T: Ord> PromptPeers<T> {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    /// Notes that `peer` stays prompt, and has `reached` so far.
    pub(super) fn keep(&self, peer: NodeId, reached: T) {
        self.0.lock().insert(peer, reached);
    }

    /// Removes the peer of `client`, if it is a learner, or if the leader and the other prompt peers that have reached
    /// `needed` are a quorum. Returns true then.
    pub(super) fn release(&self, client: &PeerClient, needed: &T) -> bool {
        let Some(members) = client.network.own_log.members() else { return false };
        let mut peers = self.0.lock();
        peers.retain(|id, _| members.get_node(id).is_some());
        let counts = |id: NodeId| {
            let has_reached = peers.get(&id).is_some_and(|reached| reached >= needed);
            id == client.network.me || (id != client.id && has_reached)
        };
        let has_majority = |voters: &BTreeSet<NodeId>| {
            voters.iter().filter(|id| counts(**id)).count() > voters.len() / 2
        };
        // A joint membership has two sets of voters.
        let is_spare = members.voter_ids().all(|id| id != client.id)
            || members.membership().get_joint_config().iter().all(has_majority);
        if is_spare {
            peers.remove(&client.id);
        }
        is_spare
    }
}

impl<T> Clone for PromptPeers<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}
