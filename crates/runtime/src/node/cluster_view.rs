use std::sync::Arc;

use catga_core::NodeName;

use crate::command::forward::{ReleaseAnswer, release_of};
use crate::{ClusterView, MembershipChange, MembershipError};

impl ClusterView {
    /// Makes the learner `name` a voter once it has caught up. Does nothing if it is already a voter.
    ///
    /// A node that joins an existing cluster starts as a learner.
    ///
    /// # Errors
    /// See [`MembershipError`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the change. Calling this again continues it.
    pub async fn promote(&self, name: impl Into<Arc<str>>) -> Result<(), MembershipError> {
        self.change(MembershipChange::Promote(NodeName::new(name))).await
    }

    /// Removes the member `name` from the cluster, whether it runs or not. A leader transfers its leadership
    /// first.
    ///
    /// A removed node stops and cannot use its data directory again. Started with an empty directory, it joins as a
    /// new node. Use this to replace a node that lost its disk.
    ///
    /// # Errors
    /// See [`MembershipError`]. The removal is rejected if no majority of the remaining voters is reachable.
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the change. Calling this again continues it.
    pub async fn remove(&self, name: impl Into<Arc<str>>) -> Result<(), MembershipError> {
        self.change(MembershipChange::Remove(NodeName::new(name))).await
    }

    /// Transfers leadership to the voter `name`. Commands in flight continue at the new leader under their
    /// ids.
    ///
    /// # Errors
    /// See [`MembershipError`]. The transfer is rejected if `name` has events that a member cannot read, or cannot
    /// read the events in the journal.
    ///
    /// # Cancel safety
    /// Dropping the future may or may not stop the transfer.
    pub async fn lead(&self, name: impl Into<Arc<str>>) -> Result<(), MembershipError> {
        let name = NodeName::new(name);
        // Such a member hands leadership back immediately, so the transfer would repeat until it times out.
        if let Some(why) = self.reason_to_yield(&name).await {
            return Err(MembershipError::Refused(format!("{name} cannot lead: {why}")));
        }
        self.change(MembershipChange::Lead(name)).await
    }

    async fn reason_to_yield(&self, member: &NodeName) -> Option<String> {
        let committer = &self.node().0.committer;
        if *member == committer.node {
            return committer.reason_to_yield().filter(|_| !committer.leads());
        }
        match release_of(&**committer.peers.as_ref()?, member).await {
            ReleaseAnswer::Announced { reason_to_yield, .. } => reason_to_yield,
            _ => None,
        }
    }

    async fn change(&self, change: MembershipChange) -> Result<(), MembershipError> {
        match &self.node().0.committer.peers {
            Some(peers) => peers.change(change).await,
            None => {
                let why = "this node runs alone and belongs to no cluster".to_owned();
                Err(MembershipError::Refused(why))
            }
        }
    }
}
