//! Adds a node to an existing cluster: the leader adds it as a learner, and makes it a voter once
//! it has caught up, if its address is among the configured members.
//!
//! The joining node repeats its request. The leader makes one step for each request and keeps no
//! state, so a new leader can continue at once.

mod client;
#[cfg(test)]
mod fuzz;
mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::EngineVersions;
use catga_journal::failpoints::Failpoint;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::{AsyncRuntime, ChangeMembers};

pub(crate) use self::client::{JoinClient, JoinedRole};
use self::messages::{JoinAnswer, JoinRequest, Progress};
use crate::raft::leader_retry::STEP_TIMEOUT;
use crate::raft::leadership::leadership_confirmed;
use crate::raft::records::{LogIdRecord, log_id};
use crate::storage::disk_space::DiskSpace;
use crate::{Address, LogId, Node, NodeId, Peer, Raft, Rt, TypeConfig};

/// The maximum lag, in entries, at which a learner is promoted. A lagging voter could stall the quorum.
const LAG_MAX: u64 = 1024;

/// Answers join requests. On the leader, it also adds the joining nodes.
#[derive(Clone)]
pub(crate) struct JoinHandler {
    pub(crate) raft: Raft,
    /// The addresses of the configured members, which become voters.
    pub(crate) members: Vec<String>,
    pub(crate) incarnation: u64,
    pub(crate) engine: EngineVersionsOf,
    pub(crate) disk_space: DiskSpace,
}

/// Reads the engine versions of this node's journal; none once the journal is closed.
pub(crate) type EngineVersionsOf = Arc<dyn Fn() -> Option<EngineVersions> + Send + Sync>;

impl JoinHandler {
    /// Answers a request of `peer`.
    pub(crate) async fn serve(self, peer: Peer, request: Bytes) -> Result<Bytes, String> {
        Ok(self.admit(peer, messages::read_join(request)?).await?.into_bytes())
    }

    /// Makes one step to add `peer`.
    async fn admit(&self, peer: Peer, request: JoinRequest) -> Result<JoinAnswer, String> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let answer = self.step(&metrics, peer, request).await?;
        // A deposed leader must not decide whether a node is a member.
        let is_inconclusive = matches!(answer, JoinAnswer::NotLeader(_) | JoinAnswer::Retry(()));
        if is_inconclusive || leadership_confirmed(&self.raft, &metrics).await {
            return Ok(answer);
        }
        Ok(JoinAnswer::Retry(()))
    }

    /// Makes one step according to `metrics`, which are stale if this leader was deposed.
    async fn step(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        peer: Peer,
        request: JoinRequest,
    ) -> Result<JoinAnswer, String> {
        let members = metrics.membership_config.membership();
        if metrics.current_leader != Some(metrics.id) {
            let leader = metrics.current_leader.and_then(|id| members.get_node(&id));
            let leader = leader.map(|node| node.address.clone()).unwrap_or_default();
            return Ok(JoinAnswer::NotLeader(leader));
        }
        let JoinRequest { address, incarnation, was_member, member_since, version, disk_full } =
            request;
        if incarnation != self.incarnation {
            return Ok(JoinAnswer::WrongIncarnation(()));
        }
        let engine = (self.engine)().ok_or("the node is stopping")?;
        if version < engine.active {
            return Ok(JoinAnswer::EngineTooOld(engine.active));
        }
        if peer.id != metrics.id {
            if disk_full {
                self.disk_space.full_peers.add(peer.id);
            } else {
                self.disk_space.full_peers.remove(peer.id);
            }
        }
        let known = members.nodes().find(|(id, node)| **id == peer.id || node.name == peer.name);
        let node = Node::new(peer.name.clone(), address.clone(), peer.store).with_version(version);
        let change = match known {
            Some((id, known))
                if (*id, known.store, &known.name) != (peer.id, peer.store, &peer.name) =>
            {
                return Ok(JoinAnswer::DataLost(()));
            }
            Some((id, known)) if (&known.address, known.version) != (&address, version) => {
                ChangeMembers::SetNodes(BTreeMap::from([(*id, node)]))
            }
            Some((id, _)) if members.voter_ids().any(|voter| voter == *id) => {
                return Ok(JoinAnswer::Member(()));
            }
            Some(_) if !self.members.contains(&address) => return Ok(JoinAnswer::Learner(())),
            Some((id, _)) => match lag(metrics, *id) {
                Some((has, last)) => return Ok(JoinAnswer::CatchingUp(Progress { has, last })),
                None => ChangeMembers::AddVoterIds(BTreeSet::from([*id])),
            },
            None if was_member && Failpoint::RemovedBelongs.is_active() => {
                return Ok(JoinAnswer::Learner(()));
            }
            // A removed node cannot rejoin under its old id.
            None if was_member && self.may_be_committed(member_since).await? => {
                return Ok(JoinAnswer::Removed(()));
            }
            // Only new nodes are checked: two members that both move may briefly have the same address.
            None => match members.nodes().find(|(_, other)| other.address == address) {
                Some((_, other)) => {
                    return Ok(JoinAnswer::AddressTaken(other.name.to_string()));
                }
                None => ChangeMembers::AddNodes(BTreeMap::from([(peer.id, node)])),
            },
        };
        tracing::info!(node = %peer.name, address, ?change, "changing the membership");
        let changed = self.raft.change_membership(change, true);
        // A leader that is deposed meanwhile may never get an answer.
        match Rt::timeout(STEP_TIMEOUT, changed).await {
            Ok(Ok(_)) | Err(_) => Ok(JoinAnswer::Retry(())),
            // Another change or an election is in progress; the node asks again.
            Ok(Err(RaftError::APIError(
                ClientWriteError::ChangeMembershipError(_) | ClientWriteError::ForwardToLeader(_),
            ))) => Ok(JoinAnswer::Retry(())),
            Ok(Err(error)) => Err(error.to_string()),
        }
    }

    /// False if this leader's log has another entry at the index of `id`: then `id` comes from a
    /// deposed leader and was never committed.
    async fn may_be_committed(&self, id: Option<LogIdRecord>) -> Result<bool, String> {
        let Some(id) = id.as_ref().map(log_id) else { return Ok(true) };
        let may_be = self.raft.with_raft_state(move |state| {
            let ids = &state.log_ids;
            let is_purged = ids.purged().is_some_and(|purged| id.index < purged.index);
            is_purged || ids.get(id.index) == Some(id)
        });
        may_be.await.map_err(|error| error.to_string())
    }

    /// True if this node leads, as far as it knows.
    fn leads(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.current_leader == Some(metrics.id)
    }

    /// True if `peer` is a member, according to the local log.
    pub(crate) fn is_member(&self, peer: &Peer) -> bool {
        self.has_own_id(peer) == Some(true)
    }

    /// True if another node is a member under the id of `peer`, according to the local log.
    pub(crate) fn has_id_of_other(&self, peer: &Peer) -> bool {
        self.has_own_id(peer) == Some(false)
    }

    fn has_own_id(&self, peer: &Peer) -> Option<bool> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let known = metrics.membership_config.membership().get_node(&peer.id)?;
        Some((known.store, &known.name) == (peer.store, &peer.name))
    }

    /// The newest engine version that this node supports.
    fn supported(&self) -> u32 {
        (self.engine)().map_or(0, |engine| engine.supported)
    }

    /// The log id of the membership in the local log, if there is one.
    pub(crate) fn membership_log_id(&self) -> Option<LogId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        *metrics.membership_config.log_id()
    }

    /// The addresses of the members, according to the local log.
    fn member_addresses(&self) -> BTreeSet<Address> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(_, node)| Address::from(&*node.address)).collect()
    }
}

/// The matched index of member `id` and the leader's last index, if the member lags too far to be promoted. A member
/// that the leader never reached counts as lagging: as a voter it could block the quorum.
pub(crate) fn lag(metrics: &RaftMetrics<TypeConfig>, id: NodeId) -> Option<(u64, u64)> {
    let last = metrics.last_log_index.unwrap_or_default();
    let has = metrics.replication.as_ref().and_then(|all| all.get(&id).cloned()).flatten();
    match has {
        Some(has) => (has.index + LAG_MAX < last).then_some((has.index, last)),
        None => Some((0, last)),
    }
}
