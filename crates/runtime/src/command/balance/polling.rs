//! Keeps the directory current: each balanced node exchanges announcements with each member.

use std::sync::Arc;
use std::time::Duration;

use catga_core::NodeName;
use catga_host::join_all;
use futures_util::FutureExt;

use super::{Announcement, Directory};
use crate::base::race::unless;
use crate::command::balance::Balancer;
use crate::command::forward::{ForwardResponse, announce_request};

const INTERVAL: Duration = Duration::from_millis(500);

/// A peer that is silent for this long loses its workloads, and its commands go to another peer.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Balancer {
    /// Fetches the announcements of all members, and sends this node's if it has started.
    pub(crate) async fn exchange_announcements(&self) {
        let (Some(balance), Some(peers)) = (&self.balance, &self.node.peers) else { return };
        let directory = &balance.directory;
        let members = peers.members().into_iter().map(|member| member.name);
        let members: Vec<_> = members.filter(|member| *member != self.node.name).collect();
        for former in directory.peers().iter().filter(|peer| !members.contains(peer)) {
            self.note_announcement(former, None);
        }
        // Needed even without members, since the availability of the journal may have changed.
        directory.update_ownership(&self.node.name, &*self.node.journal);
        let request = announce_request(directory.own(), TIMEOUT);
        let asked = self.node.host.now();
        let exchange = |member| {
            let call = peers.call(member, request.clone(), TIMEOUT);
            async move {
                let (announcement, head) = match call.await.map(ForwardResponse::decode) {
                    Ok(Ok(ForwardResponse::Announced { announcement, head })) => {
                        (announcement.map(|announcement| *announcement), head)
                    }
                    _ => (None, None),
                };
                if let Some(head) = head {
                    self.note_head(&head, asked);
                }
                self.note_announcement(member, announcement);
            }
            .boxed()
        };
        join_all(members.iter().map(exchange).collect()).await;
    }

    pub(crate) fn note_announcement(&self, peer: &NodeName, announcement: Option<Announcement>) {
        let Some(balance) = &self.balance else { return };
        balance.directory.set(peer, announcement);
        balance.directory.update_ownership(&self.node.name, &*self.node.journal);
    }

    /// Announces the handlers of this node to its peers, and acquires its workloads.
    pub(crate) async fn announce(&self, is_outdated: bool) {
        let Some(balance) = &self.balance else { return };
        balance.directory.set_announced(!is_outdated);
        balance.directory.update_ownership(&self.node.name, &*self.node.journal);
        // Wait only briefly: an unreachable member has already delayed the start once.
        let until = self.node.host.now() + INTERVAL;
        let _ = self.node.deadlines.by(until, self.exchange_announcements()).await;
    }

    /// Reverts [`announce`](Self::announce), and releases the workloads of this node.
    pub(crate) fn withdraw(&self) {
        let Some(balance) = &self.balance else { return };
        balance.directory.set_announced(false);
        balance.directory.update_ownership(&self.node.name, &*self.node.journal);
    }

    /// Updates the directory until the journal closes. Withdraws the announcement when it ends or is dropped.
    pub(crate) async fn keep_directory(self: Arc<Self>) {
        let Some(balance) = &self.balance else { return };
        let directory = &balance.directory;
        let _withdrawn = WithdrawOnDrop(directory);
        let follow_leadership = async {
            let changes = self.node.journal.leadership_changes();
            loop {
                // Read before the leadership, so that no change in between is missed.
                let seen = changes.get();
                directory.update_ownership(&self.node.name, &*self.node.journal);
                if !changes.reach(seen.next()).await {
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
        unless(follow_leadership, poll).await;
    }
}

struct WithdrawOnDrop<'a>(&'a Directory);

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        self.0.set_announced(false);
        self.0.ownership_changes.close();
    }
}
