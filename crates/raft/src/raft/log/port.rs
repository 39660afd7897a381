use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::{
    AppendError, AppendRejection, Guarantees, Leadership, Log, LogIndex, Role, Survives,
};
use catga_vocabulary::Fault;
use openraft::async_runtime::{Instant, Select2, Select3, WatchReceiver};
use openraft::{AsyncRuntime, ServerState};

use super::RaftLog;
use crate::raft::batch::log_index;
use crate::raft::election::SYNC_WAIT_MAX;
use crate::raft::errors::{self, AttemptError};
use crate::raft::leader_retry::retry_with_lease;
use crate::raft::leadership::{LeadershipLoss, leadership};
use crate::raft::runtime::Now;
use crate::raft::server_changes::server_changes;
use crate::{Entry, NodeId, Rt};

/// Appends are serial if neither a sync nor the round trip to a majority takes longer than this.
const QUICK_MAX: Duration = Duration::from_millis(1);

impl RaftLog {
    /// True if a majority of the voters is within a round trip of [`QUICK_MAX`].
    fn has_near_quorum(&self) -> bool {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let round_trip =
            |id| self.peers.round_trip(&members.get_node(&id)?.address.as_str().into());
        let is_near = |id: &NodeId| {
            *id == self.options.id || round_trip(*id).is_some_and(|time| time <= QUICK_MAX)
        };
        members.voter_ids().filter(is_near).count() > members.voter_ids().count() / 2
    }

    /// Waits until `deadline`, and then for as long as a quorum answers heartbeats: its disks are slow, and the entry
    /// would only be appended again.
    async fn overdue(&self, deadline: Now) {
        Rt::sleep_until(deadline).await;
        let has_quorum = || {
            let acknowledged = self.raft.data_metrics().borrow_watched().last_quorum_acked;
            acknowledged.is_some_and(|at| at.elapsed() < self.options.lease())
        };
        while has_quorum() && !self.lacks_quorum_space() && Now::now() < deadline + SYNC_WAIT_MAX {
            Rt::sleep(self.options.heartbeat_interval).await;
        }
    }

    /// Names a member that is too far away for the election timeout. A leader has one heartbeat in flight to each
    /// member, so its lease of two election timeouts must last for two round trips.
    fn distant_member(&self) -> Option<String> {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let timeout = self.options.election_timeout;
        let mut others = members.nodes().filter(|(id, _)| **id != self.options.id);
        let (_, node) = others.find(|(_, node)| {
            self.peers.round_trip(&node.address.as_str().into()) >= Some(timeout)
        })?;
        Some(format!(
            "the round trip to {} is longer than the election timeout of {timeout:?}: set `cluster.election_timeout` \
             to at least twice the round trip on all members",
            node.name
        ))
    }

    /// One attempt to append an entry, until it is acknowledged or in doubt.
    async fn propose(
        &self,
        entry: Bytes,
        deadline: Now,
    ) -> Result<LogIndex, AttemptError<AppendError>> {
        // Started before the write, so that an immediate loss of leadership is noticed too.
        let loss = LeadershipLoss::watch(&self.raft);
        let write = self.raft.client_write(Entry(entry));
        let in_doubt = |why: &str| Err(AttemptError::Final(AppendError::InDoubt(why.to_owned())));
        match Rt::select3(write, loss.wait(), self.overdue(deadline)).await {
            Select3::First(Ok(written)) => Ok(log_index(&written.log_id)),
            Select3::First(Err(error)) => Err(errors::append_error(error, self.term())),
            Select3::Second(()) => {
                in_doubt("this node lost its leadership before the entry was committed")
            }
            Select3::Third(()) => in_doubt("no quorum acknowledged the entry in time"),
        }
    }
}

impl Log for RaftLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        let limit = self.options.entry_bytes_max;
        if entry.len() > limit {
            return Err(AppendError::Refused(AppendRejection::TooLarge { limit }));
        }
        if self.stopped.load(Ordering::Acquire) {
            return Err(AppendError::Refused(AppendRejection::Stopped));
        }
        if let Some((rejection, _)) = self.disk_space.storage.blocked() {
            return Err(AppendError::Refused(rejection));
        }
        if self.lacks_quorum_space() {
            return Err(AppendError::Refused(AppendRejection::PeersFull));
        }
        let Ok(_permit) = self.permits.try_acquire() else {
            return Err(AppendError::Refused(AppendRejection::Overloaded));
        };
        let deadline = Now::now() + self.options.answer_timeout;
        // Only attempts that were rejected before the append are repeated.
        retry_with_lease(self.options.lease(), || self.propose(entry.clone(), deadline)).await
    }

    fn spawn_batcher(&self, batcher: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
        let Some(thread) = self.peers.thread() else { return Some(batcher) };
        drop(thread.spawn("journal-batcher", batcher));
        None
    }

    fn prefers_serial_appends(&self) -> bool {
        self.disk_space.storage.last_sync_time() <= QUICK_MAX && self.has_near_quorum()
    }

    fn note_reader(&self) {
        self.serve.note_reader();
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        self.note_reader();
        self.reads.read_index().await
    }

    fn leadership(&self) -> Leadership {
        // Read last: the applied index only grows.
        let server = self.raft.server_metrics().borrow_watched().clone();
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        self.quorum.confirmed(leadership(&server, applied, self.election.vote()))
    }

    fn synced_at(&self, index: LogIndex) -> Option<Duration> {
        self.disk_space.storage.synced_at(index.index)
    }

    fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        self.disk_space.storage.slow_syncs()
    }

    fn term(&self) -> u64 {
        self.raft.server_metrics().borrow_watched().vote.leader_id.term.max(self.election.term())
    }

    async fn leadership_changed(&self, known: &Leadership) {
        let mut server = server_changes(&self.raft);
        let mut data = self.raft.data_metrics();
        let mut quorum = self.quorum.changes();
        let mut votes = self.election.changes();
        while self.leadership() == *known {
            // An elected node counts as leader once it has applied an entry of its own term, which
            // only the data metrics show.
            let elected = server.borrow_watched().state == ServerState::Leader;
            let applied = async {
                if elected && known.role != Role::Leader {
                    data.changed().await
                } else {
                    std::future::pending().await
                }
            };
            let own_view = async {
                let (Select2::First(changed) | Select2::Second(changed)) =
                    Rt::select2(quorum.changed(), votes.changed()).await;
                changed
            };
            let stopped = match Rt::select3(server.changed(), own_view, applied).await {
                Select3::First(changed) | Select3::Second(changed) | Select3::Third(changed) => {
                    changed.is_err()
                }
            };
            if stopped {
                // Raft has stopped: the leadership does not change any more.
                return std::future::pending().await;
            }
        }
    }

    async fn snapshot(&self) -> Result<(), Fault> {
        self.trimmer.make_snapshot(&self.stopped).await
    }

    async fn trim(&self, upto: LogIndex) {
        // After a failure, the next trim purges these entries too.
        if let Err(error) = self.trimmer.purge(upto).await {
            tracing::debug!(%error, ?upto, "the log was not trimmed");
        }
    }

    fn trim_limit(&self, checkpoint: LogIndex, kept_bytes: usize) -> Option<LogIndex> {
        self.disk_space.storage.trim_limit(checkpoint, kept_bytes)
    }

    fn unavailable(&self) -> Option<String> {
        self.quorum.is_lost().then(|| {
            let mut why = self.no_quorum_message();
            if self.disk_space.storage.sync_time() >= SYNC_WAIT_MAX / 2 {
                why += "; its own disk takes too long to store a vote or an entry: check that disk";
            }
            why
        })
    }

    fn behind(&self) -> Option<String> {
        self.quorum.behind()
    }

    fn degraded(&self) -> Option<String> {
        let why = "the disks of a majority of the nodes are full: commands are rejected until there is space";
        let own = self.disk_space.storage.degraded();
        own.or_else(|| self.lacks_quorum_space().then(|| why.to_owned()))
            .or_else(|| self.distant_member())
    }

    async fn failed(&self) -> Fault {
        let mut rejected = self.rejected.subscribe();
        let rejected = async {
            let fault = rejected.wait_for(Option::is_some).await;
            let fault = fault.ok().and_then(|fault| fault.clone());
            match fault {
                Some(fault) => fault,
                // The log was dropped, and its callers with it.
                None => std::future::pending().await,
            }
        };
        match Rt::select3(rejected, self.core_failed(), self.storage_failed()).await {
            Select3::First(fault) | Select3::Second(fault) | Select3::Third(fault) => fault,
        }
    }

    fn guarantees(&self) -> Guarantees {
        // Two voters tolerate no failure.
        let survives = match self.raft.voter_ids().count() {
            0..=2 => Survives::PowerLoss,
            _ => Survives::Failover,
        };
        Guarantees::new("raft", survives)
    }

    async fn shutdown(&self) {
        self.stopped.store(true, Ordering::Release);
        self.disk_space.storage.stop_waiting();
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "a task of the Raft log failed while stopping");
        }
        self.abort_tasks();
        self.disk_space.storage.close().await;
    }
}
