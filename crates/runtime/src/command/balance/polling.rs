//! Keeps the directory current: twice a second, each balanced node exchanges announcements with every other member. An
//! announcement lists what a node can run, and the [`Directory`] stores those of all reachable peers.
//!
//! The exchange also detects failures. A peer that does not respond is removed from the directory, and its workloads
//! (the subscribers and work items that it runs for the cluster) go to other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::NodeName;
use futures_util::future::join_all;

use super::{Announcement, Directory};
use crate::PeerError;
use crate::base::race::unless;
use crate::command::balance::Balancer;
use crate::command::forward::{ForwardResponse, announce_request};

/// The pause between two rounds of exchanges.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long an exchange waits for the response. A peer that stays silent this long loses its workloads, and the
/// commands that were sent to it go to another peer.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Balancer {
    /// Runs one round: fetches the announcements of all members. Each request carries this node's announcement, once
    /// the node has [announced](Self::announce) itself.
    pub(crate) async fn exchange_announcements(&self) {
        let (Some(balance), Some(peers)) = (&self.balance, &self.node.peers) else { return };
        let directory = &balance.directory;
        let names = peers.members().into_iter().map(|member| member.name);
        let members: Vec<_> = names.filter(|name| *name != self.node.name).collect();

        // Remove the nodes that have left the cluster. They are not asked any more, so no failed exchange would remove
        // them.
        for former in directory.peers().iter().filter(|peer| !members.contains(peer)) {
            self.note_announcement(former, None);
        }
        // Recompute this node's workloads even if there are no other members. A node owns none while its journal is
        // unavailable, and that may have changed.
        directory.update_ownership(&self.node.name, &*self.node.journal);

        let request = announce_request(directory.own(), TIMEOUT);
        let asked_at = self.node.host.now();
        let exchange = |member| {
            let call = peers.call(member, request.clone(), TIMEOUT);
            async move {
                let response = call.await;
                self.note_response(member, response, asked_at);
            }
        };
        join_all(members.iter().map(exchange)).await;
    }

    /// Stores what `member` has responded in an exchange that began at `asked_at`.
    fn note_response(
        &self,
        member: &NodeName,
        response: Result<Bytes, PeerError>,
        asked_at: Duration,
    ) {
        let Ok(Ok(ForwardResponse::Announced { announcement, head })) =
            response.map(ForwardResponse::decode)
        else {
            // The member is unreachable or has stopped.
            self.note_announcement(member, None);
            return;
        };
        if let Some(head) = head {
            self.note_head(&head, asked_at);
        }
        self.note_announcement(member, announcement.map(|boxed| *boxed));
    }

    /// Stores the announcement of `peer`, or removes a peer that has none. Then recomputes this node's workloads.
    pub(crate) fn note_announcement(&self, peer: &NodeName, announcement: Option<Announcement>) {
        let Some(balance) = &self.balance else { return };
        balance.directory.set(peer, announcement);
        balance.directory.update_ownership(&self.node.name, &*self.node.journal);
    }

    /// Announces the handlers of this node to its peers, and acquires its workloads.
    ///
    /// `is_outdated` is true if the journal has a schema that this release cannot read. The node then announces
    /// nothing, and owns nothing.
    pub(crate) async fn announce(&self, is_outdated: bool) {
        let Some(balance) = &self.balance else { return };
        balance.directory.set_announced(!is_outdated);
        balance.directory.update_ownership(&self.node.name, &*self.node.journal);

        // Tell the peers at once, but wait only for `INTERVAL`. A starting node has run one round before this call, in
        // which an unreachable member has already cost it a full `TIMEOUT`.
        let until = self.node.host.now() + INTERVAL;
        let _ = self.node.deadlines.by(until, self.exchange_announcements()).await;
    }

    /// Reverts [`announce`](Self::announce), and releases the workloads of this node. The peers learn of it in their
    /// next exchange.
    pub(crate) fn withdraw(&self) {
        let Some(balance) = &self.balance else { return };
        balance.directory.set_announced(false);
        balance.directory.update_ownership(&self.node.name, &*self.node.journal);
    }

    /// The background task that updates the directory until the journal closes. When the task ends or is dropped, this
    /// node's announcement is withdrawn.
    pub(crate) async fn keep_directory(self: Arc<Self>) {
        let Some(balance) = &self.balance else { return };
        let directory = &balance.directory;
        let _withdrawn = WithdrawOnDrop(directory);

        // Recompute this node's workloads as soon as the leader changes, without waiting for the next round: who owns a
        // workload depends on which node leads.
        let follow_leadership = async {
            let changes = self.node.journal.leadership_changes();
            loop {
                // Read the counter before the leadership, so that a change between the two reads ends the wait below.
                let seen = changes.get();
                directory.update_ownership(&self.node.name, &*self.node.journal);
                if !changes.reach(seen.next()).await {
                    // The journal has closed.
                    break;
                }
            }
        };
        let poll = async {
            loop {
                self.node.host.sleep(INTERVAL).await;
                self.exchange_announcements().await;
            }
        };
        // `poll` never ends by itself: it runs until `follow_leadership` ends.
        unless(follow_leadership, poll).await;
    }
}

/// On drop, withdraws this node's announcement, and ends all waits for a change of ownership.
struct WithdrawOnDrop<'a>(&'a Directory);

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        self.0.set_announced(false);
        self.0.ownership_changes.close();
    }
}
