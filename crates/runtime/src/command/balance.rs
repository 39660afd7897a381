//! Balanced execution: any node runs handlers, and the leader only orders their effects, by appending them to the log.
//!
//! Balanced nodes may have different services. So each node tells its peers what it can run, and all nodes derive from
//! these announcements where each subscriber and each work item runs. `docs/internals/command.md` describes the path
//! of a command.
//!
//! Twice a second, each balanced node exchanges announcements with every other member. A peer that does not respond is
//! removed from the directory, and its workloads go to other nodes.
//!
//! 1. [`announcement`] lists what one node can run.
//! 2. [`directory`] stores the announcements, and answers questions such as "which peer has this handler?".
//! 3. [`ownership`] assigns each subscriber, schedule, job and saga to one node.
//! 4. [`leader_head`] tracks the leader's applied offset and journal time on a follower.

mod announcement;
mod directory;
mod leader_head;
mod ownership;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::Watermark;
use catga_vocabulary::NodeName;
use futures_util::future::join_all;

pub(crate) use self::announcement::Announcement;
pub(crate) use self::directory::Directory;
pub(crate) use self::leader_head::LastHead;
pub(crate) use self::ownership::Workload;
use super::forward::{ForwardResponse, RequestBatcher, announce_request};
use crate::PeerError;
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::command::jobs::JobCount;

/// The pause between two rounds of exchanges.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long an exchange waits for the response. A peer that stays silent this long loses its workloads, and the
/// commands that were sent to it go to another peer.
const TIMEOUT: Duration = Duration::from_secs(2);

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

    /// True if this node owns `workload`. The result holds until
    /// [`ownership_changes`](Self::ownership_changes) advances.
    pub(crate) fn owns(&self, workload: Workload<'_>) -> bool {
        match &self.balance {
            Some(balance) => balance.directory.owns(workload),
            None => self.node.runs_here(),
        }
    }

    /// Counts the changes of the workloads that this node [`owns`](Self::owns).
    pub(crate) fn ownership_changes(&self) -> &Watermark {
        match &self.balance {
            Some(balance) => &balance.directory.ownership_changes,
            None => self.node.journal.leadership_changes(),
        }
    }

    /// A number that stays the same while this node keeps the same workloads, so that the scheduler can notice a
    /// change. `None` if this node owns no jobs, schedules or sagas.
    pub(crate) fn scheduler_epoch(&self) -> Option<u64> {
        match &self.balance {
            Some(balance) => {
                let changes = balance.directory.ownership_changes.get();
                balance.directory.owns_scheduled_work().then_some(changes.0)
            }
            None => self.node.runs_here().then(|| self.node.journal.term()),
        }
    }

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
