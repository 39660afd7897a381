//! Membership changes that an operator requests: promote a learner, remove a member, transfer the
//! leadership.
//!
//! Any node accepts the request and retries it until the change is complete. The leader makes one step for each
//! request and keeps no state, so a new leader can continue at once. A change of voters takes two entries, of which
//! the first is committed by majorities of both the old and the new voters.

#[cfg(test)]
mod fuzz;
mod leader;
mod messages;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::{MembershipChange, MembershipError, PeerError};
use catga_vocabulary::{Fault, FaultCode};

use self::messages::{Members, StepOutcome};
use crate::raft::leader_retry::{STEP_INTERVAL, STEP_TIMEOUT, remote_leader};
use crate::storage::full_peers::PeersWithoutSpace;
use crate::{Peer, Peers, Raft, RaftLog, Topic};

/// Makes membership changes as the leader, or requests them from the leader.
#[derive(Clone)]
pub(crate) struct MembershipChanger {
    raft: Raft,
    peers: Arc<dyn Peers>,
    full_peers: PeersWithoutSpace,
    /// How long a leadership transfer may take.
    transfer_timeout: Duration,
}

/// The result of the attempts so far.
struct Attempts {
    /// Why another attempt is needed.
    why: String,
    /// A step may have taken effect although its answer was lost.
    may_be_done: bool,
}

impl MembershipChanger {
    pub(crate) fn of(log: &RaftLog) -> Self {
        Self {
            raft: log.raft.clone(),
            peers: Arc::clone(&log.peers),
            full_peers: log.disk_space().full_peers,
            transfer_timeout: log.options.answer_timeout,
        }
    }

    /// Makes `change` through the leader. Gives up after `timeout`, or when `no_quorum` reports
    /// that the quorum is lost.
    ///
    /// # Errors
    /// See [`MembershipError`].
    ///
    /// # Cancel safety
    /// After dropping the future, the change may or may not be made; repeat it to complete it.
    pub(crate) async fn make(
        &self,
        host: &dyn Host,
        change: &MembershipChange,
        timeout: Duration,
        no_quorum: impl Fn() -> Option<String>,
    ) -> Result<(), MembershipError> {
        let mut progress = Attempts { why: "no leader is known".to_owned(), may_be_done: false };
        let attempts = async {
            loop {
                if let Some(made) = self.attempt(change, &mut progress).await {
                    return Ok(made);
                }
                if let Some(why) = no_quorum() {
                    return Err(why);
                }
                host.sleep(STEP_INTERVAL).await;
            }
        };
        let message = match catga_host::timeout(host, timeout, attempts).await {
            Ok(Ok(made)) => return made,
            Ok(Err(why)) => format!("{change} was not completed: {why}"),
            Err(_) => format!("{change} was not completed within {timeout:?}: {}", progress.why),
        };
        let code = if progress.may_be_done {
            FaultCode::DeadlineInDoubt
        } else {
            FaultCode::LogUnavailable
        };
        Err(MembershipError::Unfinished(Fault::new(code, message)))
    }

    /// Attempts the next step of `change`; none if another attempt is needed.
    async fn attempt(
        &self,
        change: &MembershipChange,
        progress: &mut Attempts,
    ) -> Option<Result<(), MembershipError>> {
        match self.next_step(change).await {
            Ok(StepOutcome::Done(())) => return Some(Ok(())),
            Ok(StepOutcome::NoSuchMember(_))
                if progress.may_be_done && matches!(change, MembershipChange::Remove(_)) =>
            {
                return Some(Ok(()));
            }
            Ok(StepOutcome::NoSuchMember(Members { members })) => {
                let name = change.member().clone();
                return Some(Err(MembershipError::NoSuchMember { name, members }));
            }
            Ok(StepOutcome::Rejected(why)) => return Some(Err(MembershipError::Refused(why))),
            Ok(StepOutcome::NotLeader(())) => "no leader is known".clone_into(&mut progress.why),
            Ok(StepOutcome::Again(why)) => *progress = Attempts { why, may_be_done: true },
            Err(PeerError::NotSent(why)) => progress.why = why,
            Err(error) => *progress = Attempts { why: error.to_string(), may_be_done: true },
        }
        None
    }

    /// Makes one step, on this node or on the known leader.
    async fn next_step(&self, change: &MembershipChange) -> Result<StepOutcome, PeerError> {
        let Some(to) = remote_leader(&self.raft) else { return Ok(self.step(change).await) };
        let request = vec![messages::change(change)];
        let answer = self.peers.call(&to, Topic::Membership, request, STEP_TIMEOUT).await?;
        StepOutcome::read(answer).map_err(|error| PeerError::Unknown(error.to_string()))
    }

    /// Answers a request of another member.
    pub(crate) async fn serve(self, from: Peer, request: Bytes) -> Result<Bytes, String> {
        let change = messages::read_change(request)?;
        tracing::info!(%change, from = %from.name, "membership change requested");
        Ok(self.step(&change).await.into_bytes())
    }
}
