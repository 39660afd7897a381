//! Sends join requests: first to join the cluster, later to check that this node is still a member.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;

use super::JoinHandler;
use super::messages::{self, JoinAnswer, JoinRequest};
use crate::raft::leader_retry::{STEP_INTERVAL, STEP_TIMEOUT, remote_leader};
use crate::raft::quorum::QUORUM_ADVICE;
use crate::raft::records::log_id_record;
use crate::{Address, BootstrapError, LogId, Peer, PeerTransport, Peers, Recipient, Topic};

/// How long a node may take to answer if there is no link to it yet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the membership may stay unconfirmed before this node also asks the configured
/// addresses. Longer than an election and the first contact with the new leader.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(4);

/// How long a node tries to join before it logs what may be wrong.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// The role of a node that has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinedRole {
    /// It has a vote.
    Voter,
    /// Its address is not among the configured members.
    Learner,
}

/// Requests that the leader adds this node to the cluster, or confirms that it is a member.
pub(crate) struct JoinClient {
    host: Arc<dyn Host>,
    transport: PeerTransport,
    me: Peer,
    /// The address of this node.
    address: Address,
    /// The configured addresses of other nodes.
    configured: BTreeSet<Address>,
    handler: JoinHandler,
    /// The addresses that this node keeps links to and sends its requests to.
    linked: BTreeSet<Address>,
    requests: usize,
    leader: Option<Address>,
    /// When a leader last confirmed the membership, or when this client started.
    confirmed_at: Duration,
    /// When a leader last said that this node is catching up, or when `join` was called.
    progress_at: Duration,
    /// True if this node is or was a member. If the leader does not know it, it was removed.
    was_member: bool,
    /// The log id of the membership in the local log; none once a leader confirmed it.
    member_since: Option<LogId>,
}

impl JoinClient {
    /// Creates the client of node `me` at `address`. `configured` are the addresses to fall back
    /// on, and `linked` are the addresses that already have links.
    pub(crate) fn new(
        host: Arc<dyn Host>,
        transport: PeerTransport,
        (me, address): (Peer, Address),
        configured: BTreeSet<Address>,
        linked: BTreeSet<Address>,
        handler: JoinHandler,
        initial_member: bool,
    ) -> Self {
        let now = host.now();
        let member_since = if initial_member { None } else { handler.membership_log_id() };
        let was_member = initial_member || member_since.is_some();
        let requests = 0;
        let leader = None;
        let confirmed_at = now;
        let progress_at = now;
        Self {
            host,
            transport,
            me,
            address,
            configured,
            handler,
            linked,
            requests,
            leader,
            confirmed_at,
            progress_at,
            was_member,
            member_since,
        }
    }

    /// Keeps links to the nodes that can confirm the membership, and to no others.
    pub(crate) fn update_links(&mut self) {
        let wanted = self.wanted_links();
        if wanted == self.linked {
            return;
        }
        self.transport.connect_to(&wanted.iter().cloned().collect::<Vec<_>>());
        self.transport
            .disconnect_from(&self.linked.difference(&wanted).cloned().collect::<Vec<_>>());
        self.linked = wanted;
    }

    /// The addresses to link to: the current members and the last reported leader. While the
    /// membership is unconfirmed, also the configured addresses: this node may have been removed,
    /// and all members that it knows may be gone.
    ///
    /// Connections to configured addresses are kept while a member is unreachable at its stored
    /// address: the member may have moved to one of them.
    fn wanted_links(&self) -> BTreeSet<Address> {
        let mut wanted = self.handler.member_addresses();
        let is_connected = |address: &Address| {
            self.transport.is_connected_to(&Recipient { address: address.clone(), id: None })
        };
        if wanted.is_empty() || self.is_unconfirmed() {
            wanted.extend(self.configured.iter().cloned());
        } else if wanted.iter().any(|stored| *stored != self.address && !is_connected(stored)) {
            let linked = self.configured.iter().filter(|address| self.linked.contains(*address));
            wanted.extend(linked.filter(|address| is_connected(address)).cloned());
        }
        wanted.extend(self.leader.clone());
        wanted
    }

    /// Joins the cluster and waits until this node has its final role. A node that is already a
    /// member updates its address. None if no leader has added it within `wait_max`; catching up may
    /// take longer.
    ///
    /// # Errors
    /// When the cluster rejects this node.
    ///
    /// # Cancel safety
    /// After dropping the future the node keeps the role that it has; the call can be repeated.
    pub(crate) async fn join(
        &mut self,
        wait_max: Duration,
    ) -> Result<Option<JoinedRole>, BootstrapError> {
        self.progress_at = self.host.now();
        let mut has_warned = false;
        while self.host.now() - self.progress_at < wait_max {
            if !has_warned && self.host.now() - self.progress_at >= WARN_AFTER {
                has_warned = true;
                tracing::warn!(
                    "this node cannot join until the cluster has a quorum. {QUORUM_ADVICE}"
                );
            }
            self.update_links();
            if let Some(joined) = self.ask().await? {
                return Ok(Some(joined));
            }
            self.host.sleep(STEP_INTERVAL).await;
        }
        Ok(None)
    }

    /// Sends one request; returns the role of this node once it is final.
    ///
    /// # Errors
    /// When the cluster rejects this node.
    pub(crate) async fn ask(&mut self) -> Result<Option<JoinedRole>, BootstrapError> {
        let answer = self.answer().await;
        let name = || self.me.name.clone();
        match answer {
            Ok(JoinAnswer::Member(())) => Ok(Some(self.joined(JoinedRole::Voter))),
            Ok(JoinAnswer::Learner(())) => Ok(Some(self.joined(JoinedRole::Learner))),
            Ok(JoinAnswer::DataLost(())) => Err(BootstrapError::DataLost { name: name() }),
            Ok(JoinAnswer::Removed(())) => Err(BootstrapError::Removed { name: name() }),
            Ok(JoinAnswer::WrongIncarnation(())) => {
                Err(BootstrapError::WrongIncarnation { name: name() })
            }
            Ok(JoinAnswer::EngineTooOld(active)) => {
                let supported = self.handler.supported();
                Err(BootstrapError::EngineTooOld { name: name(), supported, active })
            }
            Ok(JoinAnswer::AddressTaken(owner)) => {
                let address = self.address.to_string();
                Err(BootstrapError::AddressTaken { name: name(), address, owner })
            }
            Ok(JoinAnswer::NotLeader(leader)) => {
                self.leader = (!leader.is_empty()).then(|| leader.as_str().into());
                Ok(None)
            }
            Ok(answer) => {
                tracing::debug!(?answer, "joining");
                // `Retry` is no progress: a leader without a quorum gives no other answer.
                if matches!(answer, JoinAnswer::CatchingUp(_)) {
                    self.confirm_membership();
                    self.progress_at = self.host.now();
                }
                Ok(None)
            }
            Err(why) => {
                tracing::debug!(why, "the join request failed");
                self.leader = None;
                Ok(None)
            }
        }
    }

    fn joined(&mut self, joined: JoinedRole) -> JoinedRole {
        self.confirmed_at = self.host.now();
        self.confirm_membership();
        joined
    }

    /// Records that a leader with a quorum has this node among the members.
    fn confirm_membership(&mut self) {
        self.was_member = true;
        self.member_since = None;
    }

    /// True if no leader has confirmed the membership for a while.
    fn is_unconfirmed(&self) -> bool {
        self.host.now() - self.confirmed_at >= LEADER_SILENCE_MAX
    }

    async fn answer(&mut self) -> Result<JoinAnswer, String> {
        let request = JoinRequest {
            address: self.address.to_string(),
            incarnation: self.handler.incarnation,
            was_member: self.was_member,
            member_since: self.member_since.as_ref().map(log_id_record),
            version: self.handler.supported(),
            disk_full: self.handler.disk_space.is_full(),
        };
        let Some(to) = self.next_recipient() else {
            return self.handler.admit(self.me.clone(), request).await;
        };
        let request = vec![messages::join(&request)];
        let timeout =
            if self.transport.is_connected_to(&to) { STEP_TIMEOUT } else { CONNECT_TIMEOUT };
        let answer = self.transport.call(&to, Topic::Membership, request, timeout).await;
        let answer = answer.map_err(|error| error.to_string())?;
        JoinAnswer::read(answer).map_err(|error| error.to_string())
    }

    /// The node to ask next; none for this node itself. Prefers the last reported leader. Otherwise alternates between
    /// Raft's leader and the linked addresses, since a removed node does not learn of later leaders.
    fn next_recipient(&mut self) -> Option<Recipient> {
        if self.handler.leads() && !self.is_unconfirmed() {
            return None;
        }
        let named = self.leader.take();
        self.requests += 1;
        let known =
            if self.requests.is_multiple_of(2) { None } else { remote_leader(&self.handler.raft) };
        if named.is_none() && known.is_some() {
            return known;
        }
        let in_turn = self.linked.iter().nth(self.requests / 2 % self.linked.len().max(1));
        let address = named.or_else(|| in_turn.cloned())?;
        (address != self.address).then_some(Recipient { address, id: None })
    }
}
