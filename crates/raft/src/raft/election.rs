//! Lets an election take as long as the disks of its voters need.
//!
//! An election is four syncs in a row: the candidate and then its voters save their votes, and both save the result.
//! openraft gives it one election timeout, and then begins the next term. With slower syncs no election would end.
//!
//! So while the campaign of a node is running, that node
//! - waits for the answers of voters whose links are up,
//! - neither requests nor grants pre-votes, and
//! - repeats its request to the voters that have granted it, which restarts their election timeouts.
//!
//! On fast disks an election ends before any of this has an effect. Safety is Raft's own: requests may be late or
//! repeated, and pre-votes may fail.

mod storage;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::{Instant, Watch, WatchSender};
use parking_lot::Mutex;

pub(crate) use self::storage::ObservedVotes;
use crate::raft::runtime::Now;
use crate::{FifoWatch, NodeId, Receiver, Sender, Vote};

/// How long a node waits for a write of the log, its own or that of a peer whose link is up. Such a write may wait
/// for a running sync before its own, and syncs of 2 s must not stop a cluster.
pub(crate) const SYNC_WAIT_MAX: Duration = Duration::from_secs(10);

/// The part of one node in the current election.
///
/// openraft handles no message and updates no metric while it saves a vote, so it cannot be asked.
#[derive(Clone, Debug)]
pub(crate) struct Election(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    me: NodeId,
    /// The last vote that this process began to save.
    vote: Sender<Option<Vote>>,
    /// A copy of its term, which is read for each effect.
    term: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    campaign: Option<Campaign>,
    /// When this node last saved, requested or granted a vote.
    active_at: Option<Now>,
}

/// The campaign of this node, from the save of its vote until it has saved its victory.
#[derive(Debug)]
struct Campaign {
    vote: Vote,
    /// The end of the wait for the current step.
    until: Now,
    /// The number of voters that have not answered; none while this node saves its vote or its victory.
    unanswered: Option<usize>,
    /// A voter has a longer log, a higher vote or a leader, so another node may have better chances.
    is_rejected: bool,
}

impl Campaign {
    fn is_running(&self) -> bool {
        let may_win = self.unanswered.is_none_or(|count| count > 0 && !self.is_rejected);
        may_win && Now::now() < self.until
    }
}

impl State {
    fn campaign_of(&mut self, vote: &Vote) -> Option<&mut Campaign> {
        self.campaign.as_mut().filter(|campaign| campaign.vote.leader_id == vote.leader_id)
    }
}

impl Election {
    pub(crate) fn new(me: NodeId) -> Self {
        let (vote, _) = FifoWatch::channel(None);
        Self(Arc::new(Inner { me, vote, term: AtomicU64::new(0), state: Mutex::default() }))
    }

    /// The last vote that this process began to save. It may not be durable yet.
    pub(crate) fn vote(&self) -> Option<Vote> {
        *self.0.vote.borrow_watched()
    }

    /// The term of [`vote`](Self::vote); zero without one.
    pub(crate) fn term(&self) -> u64 {
        // Relaxed: no other memory depends on it.
        self.0.term.load(Ordering::Relaxed)
    }

    /// Changes with [`vote`](Self::vote).
    pub(crate) fn changes(&self) -> Receiver<Option<Vote>> {
        self.0.vote.subscribe()
    }

    /// True while the campaign of this node is running.
    pub(crate) fn is_campaigning(&self) -> bool {
        self.0.state.lock().campaign.as_ref().is_some_and(Campaign::is_running)
    }

    /// True while the campaign for `vote` is running.
    pub(crate) fn is_campaigning_for(&self, vote: &Vote) -> bool {
        self.0.state.lock().campaign_of(vote).is_some_and(|campaign| campaign.is_running())
    }

    /// The time since this node last took part in an election; none if it never has.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        self.0.state.lock().active_at.map(|at| at.elapsed())
    }

    /// Notes that this node has granted a vote, or granted it again.
    pub(crate) fn granted(&self) {
        self.0.state.lock().active_at = Some(Now::now());
    }

    /// Counts a request for `vote` as unanswered until the result is dropped.
    pub(crate) fn request(&self, vote: Vote) -> VoteRequestGuard {
        if let Some(campaign) = self.0.state.lock().campaign_of(&vote) {
            *campaign.unanswered.get_or_insert(0) += 1;
        }
        VoteRequestGuard { election: self.clone(), vote }
    }

    fn saving(&self, vote: &Vote) {
        let now = Now::now();
        let vote = *vote;
        let until = now + SYNC_WAIT_MAX;
        let campaign = Campaign { vote, until, unanswered: None, is_rejected: false };
        let campaign = (vote.leader_id.node_id == self.0.me).then_some(campaign);
        *self.0.state.lock() = State { campaign, active_at: Some(now) };
        self.0.term.store(vote.leader_id.term, Ordering::Relaxed);
        self.0.vote.send_if_modified(|last| last.replace(vote) != Some(vote));
    }

    fn saved(&self, vote: &Vote) {
        let now = Now::now();
        let mut state = self.0.state.lock();
        state.active_at = Some(now);
        match &mut state.campaign {
            Some(campaign) if !vote.committed => campaign.until = now + SYNC_WAIT_MAX,
            // The heartbeats of the new leader take over.
            campaign => *campaign = None,
        }
    }
}

/// A request of this node for the vote of one voter.
pub(crate) struct VoteRequestGuard {
    election: Election,
    vote: Vote,
}

impl VoteRequestGuard {
    /// True if the answer is still worth waiting for.
    pub(crate) fn keeps_waiting(&self) -> bool {
        let now = Now::now();
        let mut state = self.election.0.state.lock();
        let campaign = state.campaign_of(&self.vote);
        let waits =
            campaign.is_some_and(|campaign| !campaign.vote.committed && now < campaign.until);
        if waits {
            state.active_at = Some(now);
        }
        waits
    }

    pub(crate) fn rejected(&self) {
        if let Some(campaign) = self.election.0.state.lock().campaign_of(&self.vote) {
            campaign.is_rejected = true;
        }
    }
}

impl Drop for VoteRequestGuard {
    fn drop(&mut self) {
        let mut state = self.election.0.state.lock();
        if let Some(Campaign { unanswered: Some(count), .. }) = state.campaign_of(&self.vote) {
            *count = count.saturating_sub(1);
        }
    }
}
