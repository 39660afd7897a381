//! Asks the members for their schemas, and transfers the leadership to a node whose events all members can read.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_core::NodeName;
use catga_core::sorted::VecMap;
use catga_host::{join_all, timeout};
use catga_journal::Role;
use futures_util::FutureExt;

use super::assessment::{Assessment, SurveyedPeer};
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::command::releases::ReleaseGate;
use crate::{MemberState, MembershipChange, PeerCalls};

const LOG_TARGET: &str = "catga_runtime::command::releases::survey";

const INTERVAL: Duration = Duration::from_millis(500);

/// The retry interval while there is no assessment. Commands may be waiting for one.
const RETRY_WAIT: Duration = Duration::from_millis(50);

/// How long a connected member may fail to answer before it is ignored. It may still be starting.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How long a member has to take the leadership.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);

/// The maximum backoff after a failed transfer. The backoff equals the time for which transfers have been failing.
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The least time between two transfers that succeed. A stand-in that is to be removed returns the leadership, and the
/// new leader must keep it long enough to remove that member.
const TRANSFER_SPACING: Duration = Duration::from_secs(2);

struct FailedTransfer {
    /// When the first attempt began.
    since: Duration,
    retry_at: Duration,
    error: String,
}

struct Survey<'a> {
    gate: &'a ReleaseGate,
    peers: &'a dyn PeerCalls,
    silent_since: VecMap<NodeName, Duration>,
    /// The stand-ins that have not taken the leadership in `term`. They still hold schemas back.
    failed: VecMap<NodeName, FailedTransfer>,
    term: u64,
    /// The earliest time of the next transfer.
    transfer_at: Duration,
}

impl ReleaseGate {
    /// Runs until the journal closes. It sends requests only while this node has an unregistered schema, or is
    /// outdated and leads.
    pub(crate) async fn compare_releases(self: Arc<Self>) {
        let (Some(peers), Some(registrations)) = (&self.node.peers, &self.releases.registrations)
        else {
            return;
        };
        let (silent_since, failed, term, transfer_at) = Default::default();
        let mut survey =
            Survey { gate: &self, peers: &**peers, silent_since, failed, term, transfer_at };
        let changes = self.node.journal.leadership_changes();
        while !changes.is_closed() {
            // Read before the leadership, so that no change in between is missed.
            let seen = changes.get();
            let round = async {
                match survey.round().await {
                    Some(wait) => {
                        _ = unless(
                            self.releases.wants_assessment.notified(),
                            self.node.host.sleep(wait),
                        )
                        .await
                    }
                    None => pending().await,
                }
            };
            unless(changes.reach(seen.next()), unless(registrations.watch.changed(), round)).await;
        }
    }
}

impl Survey<'_> {
    /// Returns the time until the next round; none to wait for a new registration or a new leader.
    async fn round(&mut self) -> Option<Duration> {
        let releases = &self.gate.releases;
        let journal = &self.gate.node.journal;
        if let Err(fault) = releases.read_registrations(&**journal).await {
            tracing::debug!(target: LOG_TARGET, %fault, "cannot read the registrations of schemas; trying again");
            return Some(INTERVAL);
        }
        let leadership = journal.leadership();
        let leads = leadership.role == Role::Leader;
        let has_question = match releases.outdated() {
            Some(_) => {
                self.gate.balancer.withdraw();
                leads
            }
            None => releases.has_unregistered(),
        };
        let leader = leadership.leader.filter(|_| has_question)?;
        if std::mem::replace(&mut self.term, leadership.term) != leadership.term {
            self.failed.clear();
        }
        let mut assessment = self.ask(&leader).await;
        if let Some(assessment) = &mut assessment {
            self.failed
                .retain(|name, _| assessment.stand_ins.iter().any(|peer| peer.name == *name));
            assessment.failed_transfer = self.failed_transfer(&assessment.stand_ins);
        }
        let assessment = assessment.map(Arc::new);
        releases.change(|state| state.assessment = assessment.clone().map(|it| (self.term, it)));
        let Some(assessment) = assessment else { return Some(RETRY_WAIT) };
        match self.successor(&assessment.stand_ins).filter(|_| leads) {
            Some(successor) => Some(self.transfer(&successor.name).await),
            None => Some(INTERVAL),
        }
    }

    /// None if the answer of a silent member may change the assessment, or if a member is too old to answer.
    async fn ask(&mut self, leader: &NodeName) -> Option<Assessment> {
        let releases = &self.gate.releases;
        let NodeContext { host, name: node, .. } = &*self.gate.node;
        let asked_at = host.now();
        let mut members = self.peers.members();
        members.retain(|member| member.name != *node);
        let asked = members.iter().map(|it| release_of(self.peers, &it.name).boxed()).collect();
        let answers = join_all(asked).await;
        let mut peers = Vec::new();
        let mut silent_since = VecMap::new();
        for (member, answer) in members.into_iter().zip(answers) {
            let (release, tables) = match answer {
                ReleaseAnswer::Announced { release, tables, .. } => (release, tables),
                // It would skip the events of a new schema, and would not stop at their registration.
                ReleaseAnswer::FormerBuild => return None,
                ReleaseAnswer::Silent if member.state != MemberState::Unreachable => {
                    let since = self.silent_since.get(&member.name).copied();
                    silent_since.insert(member.name, since.unwrap_or(host.now()));
                    continue;
                }
                ReleaseAnswer::Silent | ReleaseAnswer::Stopping => continue,
            };
            // The last node of an old release must not get the leadership while its disk is full.
            let can_lead = member.has_vote && !tables.is_some_and(|report| report.stands_down);
            peers.push(SurveyedPeer { name: member.name, can_lead, release });
        }
        self.silent_since = silent_since;
        // A partitioned node gets no answers, and must not conclude that the older nodes have stopped.
        let is_complete = (leader == node || peers.iter().any(|peer| peer.name == *leader))
            && self.silent_since.values().all(|since| host.now() >= *since + SILENCE_MAX);
        let assessment = Assessment::of(&releases.own, &releases.state.lock().registered, peers);
        (is_complete || !assessment.stand_ins.is_empty())
            .then_some(Assessment { asked_at, ..assessment })
    }

    /// The last failure, if each of `stand_ins` has been failing for [`TRANSFER_WAIT`].
    fn failed_transfer(&self, stand_ins: &[SurveyedPeer]) -> Option<String> {
        let now = self.gate.node.host.now();
        let is_overdue = |peer: &SurveyedPeer| {
            self.failed.get(&peer.name).is_some_and(|it| now >= it.since + TRANSFER_WAIT)
        };
        let (name, failed) = self.failed.iter().max_by_key(|(_, failed)| failed.retry_at)?;
        let failure = format!("{name} has not taken the leadership ({})", failed.error);
        stand_ins.iter().all(is_overdue).then_some(failure)
    }

    /// The next stand-in to try; none while all are in backoff.
    fn successor<'p>(&self, stand_ins: &'p [SurveyedPeer]) -> Option<&'p SurveyedPeer> {
        let due = |peer: &SurveyedPeer| {
            self.failed.get(&peer.name).map_or(Duration::ZERO, |it| it.retry_at)
        };
        let next = stand_ins.iter().min_by_key(|peer| due(peer))?;
        (due(next).max(self.transfer_at) <= self.gate.node.host.now()).then_some(next)
    }

    async fn transfer(&mut self, to: &NodeName) -> Duration {
        let gate = self.gate;
        let why = gate.releases.reason_to_yield();
        let began = gate.node.host.now();
        tracing::info!(target: LOG_TARGET, %to, why, "transferring the leadership");
        // Set first, since a change of the leader cancels the round.
        self.transfer_at = began + TRANSFER_SPACING;
        let transfer = self.peers.change(MembershipChange::Lead(to.clone()));
        let error = match timeout(&*gate.node.host, TRANSFER_WAIT, transfer).await {
            Ok(Ok(())) => return INTERVAL,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not take over within {TRANSFER_WAIT:?}"),
        };
        tracing::warn!(target: LOG_TARGET, %to, why, error, "cannot transfer the leadership");
        let now = gate.node.host.now();
        self.transfer_at = now;
        let since = self.failed.get(to).map_or(began, |failed| failed.since);
        // The backoff protects commands from delays, and an outdated leader runs no commands.
        let pause = match gate.releases.outdated() {
            Some(_) => INTERVAL,
            None => now.saturating_sub(since).clamp(INTERVAL, TRANSFER_PAUSE_MAX),
        };
        self.failed.insert(to.clone(), FailedTransfer { since, retry_at: now + pause, error });
        RETRY_WAIT
    }
}
