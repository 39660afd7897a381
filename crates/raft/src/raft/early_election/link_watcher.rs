use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::AsyncRuntime;
use openraft::async_runtime::{Instant, WatchReceiver};
use openraft::metrics::RaftServerMetrics;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::{mpsc, watch};

use super::agreement::{Agreement, ElectionAction, FollowedLeader};
use super::{LeaderLostReport, is_down, last_log_id, leader_address};
use crate::raft::runtime::Now;
use crate::raft::server_changes::server_changes;
use crate::wire::{self, LeaderLost, LeaderLostResponse};
use crate::{
    Address, LinkState, NodeId, Peers, Raft, Receiver, Recipient, Rt, Topic, TypeConfig, Vote,
};

/// How long a voter may take to answer. The request is repeated much sooner, so this only bounds
/// the number of pending calls.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(30);

/// Watches the links of node `me` to all members until Raft stops. Resumes replication at once to a
/// node whose link is back, and starts an early election when the leader is lost.
pub(crate) async fn watch(
    raft: Raft,
    me: NodeId,
    peers: Arc<dyn Peers>,
    mut reports: mpsc::Receiver<LeaderLostReport>,
    transfer_within: Duration,
) {
    let mut metrics = server_changes(&raft);
    let mut this = LinkWatcher {
        raft,
        me,
        peers,
        transfer_within,
        start: Now::now(),
        links: BTreeMap::new(),
        changes: FuturesUnordered::new(),
        answers: FuturesUnordered::new(),
        agreement: Agreement::new(me),
    };
    loop {
        this.follow_members(&mut metrics);
        let wake = this.act(&mut metrics).await;
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() { return },
            Some((node, link)) = this.changes.next() => this.link_changed(node, link).await,
            Some((from, vote, answer)) = this.answers.next() => {
                // A missing answer says nothing about the leader.
                if let Some(LeaderLostResponse { lost, last }) = answer {
                    this.agreement.answer(from, vote, lost, last);
                }
            }
            Some(LeaderLostReport { from, lost }) = reports.recv() => {
                this.agreement.answer(from, lost.vote, true, lost.last);
            }
            () = until(wake) => {}
        }
    }
}

async fn until(wake: Option<Now>) {
    match wake {
        Some(at) => Rt::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// A link that has changed, to be watched again.
type ChangedLink = (NodeId, watch::Receiver<LinkState>);

struct LinkWatcher {
    raft: Raft,
    me: NodeId,
    peers: Arc<dyn Peers>,
    transfer_within: Duration,
    start: Now,
    /// The addresses of the other members.
    links: BTreeMap<NodeId, Address>,
    changes: FuturesUnordered<BoxFuture<'static, ChangedLink>>,
    answers: FuturesUnordered<BoxFuture<'static, (NodeId, Vote, Option<LeaderLostResponse>)>>,
    agreement: Agreement,
}

impl LinkWatcher {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Watches the links to the current members.
    fn follow_members(&mut self, metrics: &mut Receiver<RaftServerMetrics<TypeConfig>>) {
        let members: BTreeMap<NodeId, Address> = {
            let metrics = metrics.borrow_and_update();
            let others = metrics.membership_config.nodes().filter(|(id, _)| **id != self.me);
            others.map(|(id, node)| (*id, node.address.as_str().into())).collect()
        };
        if members == self.links {
            return;
        }
        self.links = members;
        self.changes = FuturesUnordered::new();
        for (id, address) in &self.links {
            let mut link = self.peers.link(address);
            // Handles the link's current state as a change too.
            link.mark_changed();
            self.changes.push(changed(*id, link));
        }
    }

    async fn link_changed(&mut self, node: NodeId, mut link: watch::Receiver<LinkState>) {
        let up = matches!(*link.borrow_and_update(), LinkState::Up(_));
        self.changes.push(changed(node, link));
        if up {
            // If Raft has stopped, the metrics report it next.
            let _ = self.raft.trigger().reset_backoff([node]).await;
        }
    }

    /// Runs the actions that are due; returns the time of the next action.
    async fn act(&mut self, metrics: &mut Receiver<RaftServerMetrics<TypeConfig>>) -> Option<Now> {
        loop {
            self.observe(&metrics.borrow_watched());
            let due = self.agreement.wake()?;
            // Read only after the link was seen down: by then all entries that the leader sent have
            // arrived.
            let last = last_log_id(&self.raft).await.ok()?;
            // The link may have come back meanwhile.
            self.observe(&metrics.borrow_watched());
            match self.agreement.step(self.now(), last) {
                Some(ElectionAction::Ask { vote, of }) => {
                    of.into_iter().for_each(|node| self.ask(node, LeaderLost { vote, last }));
                }
                Some(ElectionAction::Transfer { vote, successor }) => {
                    self.transfer(vote, successor)
                }
                None if self.agreement.wake() == Some(due) => return Some(self.start + due),
                None => {}
            }
        }
    }

    fn observe(&mut self, metrics: &RaftServerMetrics<TypeConfig>) {
        let address = leader_address(metrics);
        let down =
            address.as_ref().is_some_and(|address| is_down(&self.peers.link(address).borrow()));
        let leader = address.map(|_| FollowedLeader {
            vote: metrics.vote,
            voters: metrics.membership_config.membership().get_joint_config().clone(),
        });
        self.agreement.observe(leader, down, self.now());
    }

    fn recipient(&self, node: NodeId) -> Option<Recipient> {
        Some(Recipient { address: Arc::clone(self.links.get(&node)?), id: Some(node) })
    }

    fn ask(&mut self, node: NodeId, lost: LeaderLost) {
        let Some(to) = self.recipient(node) else {
            return;
        };
        let request = vec![wire::encode_leader_lost(&lost)];
        let call = self.peers.call(&to, Topic::EarlyElection, request, ANSWER_TIMEOUT);
        self.answers.push(Box::pin(async move {
            let answer =
                call.await.ok().and_then(|answer| wire::decode_leader_lost_response(answer).ok());
            (node, lost.vote, answer)
        }));
    }

    /// Tells `successor` to campaign, and ends the old leader's lease on this node.
    fn transfer(&self, vote: Vote, successor: NodeId) {
        tracing::info!(%vote, successor, "a quorum has lost the leader: early election");
        let request = TransferLeaderRequest::new(vote, successor, None);
        let sent = (successor != self.me).then(|| self.recipient(successor)).flatten().map(|to| {
            let pieces: Vec<Bytes> = vec![wire::encode_transfer(&request)];
            self.peers.call(&to, Topic::Raft, pieces, self.transfer_within)
        });
        let raft = self.raft.clone();
        drop(Rt::spawn(async move {
            // If this fails, the next round tries again.
            let _ = raft.handle_transfer_leader(request).await;
            if let Some(sent) = sent {
                let _ = sent.await;
            }
        }));
    }
}

/// Waits for the next change of a link; forever once the transport has stopped.
fn changed(node: NodeId, mut link: watch::Receiver<LinkState>) -> BoxFuture<'static, ChangedLink> {
    Box::pin(async move {
        match link.changed().await {
            Ok(()) => (node, link),
            Err(_) => std::future::pending().await,
        }
    })
}
