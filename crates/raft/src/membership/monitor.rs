//! Checks that a running node is still a member of its cluster.
//!
//! A removed node receives no entries, so it does not learn of its removal. Each node therefore
//! asks the leader regularly.
//!
//! If the entry that added a node was never committed, the node counts as new instead of removed.

use std::time::Duration;

use catga_vocabulary::Fault;
use openraft::async_runtime::{Select2, WatchReceiver};
use openraft::{AsyncRuntime, ServerState};
use tokio::sync::watch;

use crate::membership::change::MembershipChanger;
use crate::membership::join::JoinClient;
use crate::raft::server_changes::server_changes;
use crate::storage::disk_space::DiskSpace;
use crate::{Raft, Rt};

/// How often a node asks the leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A leader transfers its leadership after this many consecutive checks in which its log rejects entries, as on a full
/// disk. By then every other node has reported whether it has space.
const BLOCKED_CHECKS: u32 = 3;

/// Monitors the membership of one node.
pub(crate) struct MembershipMonitor {
    pub(crate) raft: Raft,
    pub(crate) join_client: JoinClient,
    pub(crate) changer: MembershipChanger,
    pub(crate) disk_space: DiskSpace,
    /// Receives the reason when the cluster rejects the node.
    pub(crate) rejected: watch::Sender<Option<Fault>>,
}

impl MembershipMonitor {
    /// Runs until the node stops or the cluster rejects it.
    pub(crate) async fn run(mut self) {
        let mut blocked_checks = 0;
        let mut metrics = server_changes(&self.raft);
        loop {
            let pause = Rt::sleep(CHECK_INTERVAL);
            tokio::pin!(pause);
            loop {
                self.join_client.update_links();
                match Rt::select2(metrics.changed(), &mut pause).await {
                    Select2::First(Ok(())) => {}
                    Select2::First(Err(_)) => return,
                    Select2::Second(()) => break,
                }
            }
            let state = metrics.borrow_watched().state;
            match state {
                ServerState::Shutdown => return,
                ServerState::Leader => {
                    self.changer.complete_joint_change().await;
                    let is_blocked = self.disk_space.storage.blocked().is_some();
                    blocked_checks = if is_blocked { blocked_checks + 1 } else { 0 };
                    if blocked_checks == BLOCKED_CHECKS {
                        self.changer.yield_leadership().await;
                        blocked_checks = 0;
                    }
                }
                _ => blocked_checks = 0,
            }
            if let Err(error) = self.join_client.ask().await {
                tracing::error!(%error, "the cluster rejected this node");
                self.rejected.send_replace(Some(error.into()));
                return;
            }
        }
    }
}
