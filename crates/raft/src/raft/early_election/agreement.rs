//! Decides when a quorum has lost the leader, without I/O. Link states, reports and times go in; [`ElectionAction`]s
//! come out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{LogId, NodeId, Vote};

/// How often the other voters are asked again: they notice a dead process within a few milliseconds
/// of each other.
const ASK_INTERVAL: Duration = Duration::from_millis(3);

/// How long one round of asking lasts.
const ROUND_DURATION: Duration = Duration::from_millis(60);

/// When the next round begins if there is still no leader.
const ROUND_INTERVAL: Duration = Duration::from_millis(150);

/// The leader that a node follows, and the voters that decide on its successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FollowedLeader {
    pub(super) vote: Vote,
    /// A majority of each set must agree; a joint configuration has two.
    pub(super) voters: Vec<BTreeSet<NodeId>>,
}

impl FollowedLeader {
    fn id(&self) -> NodeId {
        self.vote.leader_id.node_id
    }

    /// True if `node` is a voter other than the leader.
    fn decides(&self, node: NodeId) -> bool {
        node != self.id() && self.voters.iter().any(|set| set.contains(&node))
    }
}

/// What the node has to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ElectionAction {
    /// Ask the nodes `of` whether they have lost the leader of `vote`.
    Ask { vote: Vote, of: Vec<NodeId> },
    /// Transfer the leadership of `vote` to `successor`.
    Transfer { vote: Vote, successor: NodeId },
}

/// Decides from the reports of the other voters whether the leader is lost, and which voter
/// succeeds it. Times are measured from a fixed instant.
#[derive(Debug)]
pub(super) struct Agreement {
    me: NodeId,
    leader: Option<FollowedLeader>,
    phase: Phase,
    /// The voters that have lost the leader too, in this round, with their last log id.
    lost: BTreeMap<NodeId, Option<LogId>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Following,
    Asking {
        since: Duration,
        next: Duration,
    },
    /// The round ended without a quorum, or a successor was told to campaign.
    Waiting {
        until: Duration,
    },
}

impl Agreement {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, leader: None, phase: Phase::Following, lost: BTreeMap::new() }
    }

    /// Records the leader that the node follows, and whether the link to it is down.
    pub(super) fn observe(&mut self, leader: Option<FollowedLeader>, down: bool, now: Duration) {
        let vote = |leader: &Option<FollowedLeader>| leader.as_ref().map(|leader| leader.vote);
        let has_changed = vote(&leader) != vote(&self.leader);
        self.leader = leader;
        let decides = self.leader.as_ref().is_some_and(|leader| leader.decides(self.me));
        if has_changed || !down || !decides {
            self.phase = Phase::Following;
            self.lost.clear();
        }
        if down && decides && self.phase == Phase::Following {
            self.begin_round(now);
        }
    }

    fn begin_round(&mut self, now: Duration) {
        self.lost.clear();
        self.phase = Phase::Asking { since: now, next: now };
    }

    /// Records the answer of `from`: whether it has lost the leader of `vote`, and its last log id.
    pub(super) fn answer(&mut self, from: NodeId, vote: Vote, lost: bool, last: Option<LogId>) {
        let is_asking = matches!(self.phase, Phase::Asking { .. });
        let decides = |leader: &FollowedLeader| leader.vote == vote && leader.decides(from);
        if !is_asking || from == self.me || !self.leader.as_ref().is_some_and(decides) {
            return;
        }
        if lost {
            self.lost.insert(from, last)
        } else {
            self.lost.remove(&from)
        };
    }

    /// The next action, for a node whose own last log id is `last`.
    pub(super) fn step(&mut self, now: Duration, last: Option<LogId>) -> Option<ElectionAction> {
        if matches!(self.phase, Phase::Waiting { until } if now >= until) {
            self.begin_round(now);
        }
        let Phase::Asking { since, next } = self.phase else {
            return None;
        };
        let leader = self.leader.as_ref()?;
        let vote = leader.vote;
        if let Some(successor) = self.successor(leader, last) {
            self.phase = Phase::Waiting { until: now + ROUND_INTERVAL };
            self.lost.clear();
            return Some(ElectionAction::Transfer { vote, successor });
        }
        if now >= since + ROUND_DURATION {
            self.phase = Phase::Waiting { until: since + ROUND_INTERVAL };
            return None;
        }
        if now < next {
            return None;
        }
        let unanswered = |node: &NodeId| *node != self.me && leader.decides(*node);
        let of = leader.voters.iter().flatten().copied().filter(unanswered);
        let of: BTreeSet<_> = of.filter(|node| !self.lost.contains_key(node)).collect();
        self.phase = Phase::Asking { since, next: now + ASK_INTERVAL };
        Some(ElectionAction::Ask { vote, of: of.into_iter().collect() })
    }

    /// The successor, once a quorum has lost the leader: the voter with the longest log, since the
    /// others would not vote for a shorter log.
    fn successor(&self, leader: &FollowedLeader, last: Option<LogId>) -> Option<NodeId> {
        let agree = |node: &&NodeId| **node == self.me || self.lost.contains_key(*node);
        let quorum = |set: &BTreeSet<NodeId>| set.iter().filter(agree).count() > set.len() / 2;
        if !leader.voters.iter().all(quorum) {
            return None;
        }
        let mine = (last, self.me);
        let others = self.lost.iter().map(|(node, last)| (*last, *node));
        let best = others.chain([mine]).reduce(|best, next| match next.0.cmp(&best.0) {
            std::cmp::Ordering::Greater => next,
            std::cmp::Ordering::Equal if next.1 < best.1 => next,
            _ => best,
        });
        best.map(|(_, node)| node)
    }

    /// When [`step`](Self::step) is due next, unless something happens before.
    pub(super) fn wake(&self) -> Option<Duration> {
        match self.phase {
            Phase::Following => None,
            Phase::Asking { since, next } => Some(next.min(since + ROUND_DURATION)),
            Phase::Waiting { until } => Some(until),
        }
    }
}

#[cfg(test)]
mod tests;
