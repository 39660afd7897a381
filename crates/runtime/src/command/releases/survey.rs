//! The background task that asks the members for their releases, and transfers the leadership to a node whose events
//! all members can read.
//!
//! Each round has these steps:
//!
//! | step | what it does | the round ends early |
//! |---|---|---|
//! | read | reads new registrations | if that fails, if there is no leader, or if there is nothing to ask |
//! | ask | asks each member, and stores the [`Assessment`] for the gate | if the answers allow no decision |
//! | transfer | asks a stand-in to take the leadership | if this node does not lead, or no stand-in is due |
//!
//! A *stand-in* is a voter that can lead in place of this node, such as a node that is not upgraded yet. A
//! *registration* is the journal's record that events of a changed schema may exist. The *gate* is where such events
//! wait until their schema is registered.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::Role;
use catga_vocabulary::NodeName;
use futures_util::future::join_all;

use super::assessment::{Assessment, SurveyedPeer};
use super::{ReleaseGate, SurveyResult};
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::{MemberState, MembershipChange, PeerCalls};

/// The usual time between two rounds.
const INTERVAL: Duration = Duration::from_millis(500);

/// The time until the next round if there is no assessment, or a transfer has failed. It is short, since commands may
/// be waiting at the gate.
const RETRY_WAIT: Duration = Duration::from_millis(50);

/// How long the survey waits for a member that is connected but does not answer, since that member may still be
/// starting. After this time, the assessment is made without the member.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How long a member has to take the leadership.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);

/// The maximum backoff after a failed transfer. Up to this limit, the backoff is as long as the transfers to that
/// stand-in have been failing: after 10 s of failures, it is 10 s.
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The least time between two transfers that succeed.
///
/// If a stand-in is to be removed from the cluster, it gives the leadership back. This node must then keep the
/// leadership long enough to remove the stand-in.
const TRANSFER_SPACING: Duration = Duration::from_secs(2);

/// The failed attempts to transfer the leadership to one stand-in.
struct FailedTransfer {
    /// When the first attempt began.
    since: Duration,
    /// When the backoff ends.
    retry_at: Duration,
    /// The error of the last attempt.
    error: String,
}

/// The state that the task keeps between its rounds.
struct Survey<'a> {
    gate: &'a ReleaseGate,
    peers: &'a dyn PeerCalls,
    /// For each connected member that has not answered in the last round, when its silence began.
    silent_since: BTreeMap<NodeName, Duration>,
    /// The stand-ins that have failed to take the leadership in `term`. They remain stand-ins in the assessment.
    /// Without any stand-in, the gate would let through events that an older member cannot read.
    failed: BTreeMap<NodeName, FailedTransfer>,
    /// The term in which the members were last asked.
    term: u64,
    /// The earliest time of the next transfer.
    transfer_at: Duration,
}

impl ReleaseGate {
    /// Runs the survey until the journal closes. It sends requests only while this node has an unregistered schema, or
    /// while it leads although it is *outdated*: it cannot read a registered schema.
    pub(crate) async fn compare_releases(self: Arc<Self>) {
        let Some(peers) = &self.node.peers else { return };
        let Some(registrations) = &self.releases.registrations else { return };
        let mut survey = Survey {
            gate: &self,
            peers: &**peers,
            silent_since: BTreeMap::new(),
            failed: BTreeMap::new(),
            term: 0,
            transfer_at: Duration::ZERO,
        };

        let leadership_changes = self.node.journal.leadership_changes();
        while !leadership_changes.is_closed() {
            // The counter is read before the round reads the leadership, so that no change in between is missed.
            let seen = leadership_changes.get();
            let round = async {
                match survey.round().await {
                    Some(wait) => {
                        let requested = self.releases.wants_assessment.notified();
                        _ = unless(requested, self.node.host.sleep(wait)).await;
                    }
                    None => pending().await,
                }
            };
            // A change of the leadership or of the registrations cancels the round, and begins the next one at once.
            let leadership_changed = leadership_changes.reach(seen.next());
            unless(leadership_changed, unless(registrations.watch.changed(), round)).await;
        }
    }
}

impl Survey<'_> {
    /// Runs one round, and returns the time until the next. `None` means that no round is needed until there is a new
    /// registration or the leadership changes.
    async fn round(&mut self) -> Option<Duration> {
        let releases = &self.gate.releases;
        let journal = &self.gate.node.journal;
        if let Err(fault) = releases.read_registrations(&**journal).await {
            tracing::debug!(%fault, "cannot read the registrations of schemas; trying again");
            return Some(INTERVAL);
        }

        let leadership = journal.leadership();
        let leads = leadership.role == Role::Leader;
        let needs_assessment = if releases.outdated().is_some() {
            // An outdated node runs no commands, so peers must stop sending it any. If it leads, it needs a stand-in.
            self.gate.balancer.withdraw();
            leads
        } else {
            releases.has_unregistered()
        };
        if !needs_assessment {
            return None;
        }
        let leader = leadership.leader?;
        if self.term != leadership.term {
            self.term = leadership.term;
            self.failed.clear();
        }

        let mut assessment = self.ask(&leader).await;
        if let Some(assessment) = &mut assessment {
            let stand_ins = &assessment.stand_ins;
            self.failed.retain(|name, _| stand_ins.iter().any(|peer| peer.name == *name));
            assessment.failed_transfer = self.failed_transfer(stand_ins);
        }
        let assessment = assessment.map(Arc::new);
        let term = self.term;
        let result = assessment.clone().map(|assessment| SurveyResult { term, assessment });
        releases.change_state(|state| state.last_survey = result);

        let Some(assessment) = assessment else { return Some(RETRY_WAIT) };
        match self.successor(&assessment.stand_ins) {
            Some(successor) if leads => Some(self.transfer(&successor.name).await),
            _ => Some(INTERVAL),
        }
    }

    /// Asks all other members for their releases, and assesses the answers.
    ///
    /// `None` if a missing answer could change the assessment.
    async fn ask(&mut self, leader: &NodeName) -> Option<Assessment> {
        let releases = &self.gate.releases;
        let NodeContext { host, name: own_name, .. } = &*self.gate.node;
        let asked_at = host.now();
        let mut members = self.peers.members();
        members.retain(|member| member.name != *own_name);
        let requests = members.iter().map(|member| release_of(self.peers, &member.name));
        let answers = join_all(requests).await;

        let mut peers = Vec::new();
        let mut silent_since = BTreeMap::new();
        for (member, answer) in members.into_iter().zip(answers) {
            match answer {
                ReleaseAnswer::Announced { release, tables, .. } => {
                    // A member that cannot write a table must not get the leadership, even if it is the last node of
                    // the older release. Its disk may be full.
                    let can_lead = member.has_vote && !tables.stands_down;
                    peers.push(SurveyedPeer { name: member.name, can_lead, release });
                }
                ReleaseAnswer::Silent if member.state != MemberState::Unreachable => {
                    let since = self.silent_since.get(&member.name).copied();
                    silent_since.insert(member.name, since.unwrap_or(host.now()));
                }
                // A member that is unreachable or stopping does not count.
                ReleaseAnswer::Silent | ReleaseAnswer::Stopping => {}
            }
        }
        self.silent_since = silent_since;

        // A partitioned node gets no answers, and must not conclude that the older nodes have stopped. So the answers
        // are complete only if this node leads, or if the leader has answered.
        let reaches_leader = leader == own_name || peers.iter().any(|peer| peer.name == *leader);
        let is_complete = reaches_leader
            && self.silent_since.values().all(|since| host.now() >= *since + SILENCE_MAX);
        let assessment = Assessment::of(&releases.own, &releases.state.lock().registered, peers);
        // An assessment with a stand-in is used even if answers are missing: one stand-in is enough to know that this
        // node must not lead.
        let is_usable = is_complete || !assessment.stand_ins.is_empty();
        is_usable.then_some(Assessment { asked_at, ..assessment })
    }

    /// Describes why the leadership cannot be transferred. `None` until the transfers to every one of `stand_ins` have
    /// been failing for [`TRANSFER_WAIT`]. The text names the stand-in whose backoff ends last.
    fn failed_transfer(&self, stand_ins: &[SurveyedPeer]) -> Option<String> {
        let now = self.gate.node.host.now();
        let is_overdue = |peer: &SurveyedPeer| {
            self.failed.get(&peer.name).is_some_and(|failed| now >= failed.since + TRANSFER_WAIT)
        };
        let (name, failed) = self.failed.iter().max_by_key(|(_, failed)| failed.retry_at)?;
        let failure = format!("{name} has not taken the leadership ({})", failed.error);
        stand_ins.iter().all(is_overdue).then_some(failure)
    }

    /// The next stand-in to try. `None` while all are in backoff, or the last transfer is too recent.
    fn successor<'p>(&self, stand_ins: &'p [SurveyedPeer]) -> Option<&'p SurveyedPeer> {
        let retry_at = |peer: &SurveyedPeer| {
            self.failed.get(&peer.name).map_or(Duration::ZERO, |failed| failed.retry_at)
        };
        let next = stand_ins.iter().min_by_key(|peer| retry_at(peer))?;
        let due_at = retry_at(next).max(self.transfer_at);
        (due_at <= self.gate.node.host.now()).then_some(next)
    }

    /// Asks the stand-in `to` to take the leadership, and returns the time until the next round.
    async fn transfer(&mut self, to: &NodeName) -> Duration {
        let gate = self.gate;
        let why = gate.releases.reason_to_yield();
        let began = gate.node.host.now();
        tracing::info!(%to, why, "transferring the leadership");

        // This is set before the transfer: a success changes the leader, which cancels the round at the await below.
        self.transfer_at = began + TRANSFER_SPACING;
        let transfer = self.peers.change(MembershipChange::Lead(to.clone()));
        let error = match timeout(&*gate.node.host, TRANSFER_WAIT, transfer).await {
            Ok(Ok(())) => return INTERVAL,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not take over within {TRANSFER_WAIT:?}"),
        };

        tracing::warn!(%to, why, error, "cannot transfer the leadership");
        let now = gate.node.host.now();
        // The spacing applies only after a success, so another stand-in can be tried at once.
        self.transfer_at = now;
        let since = self.failed.get(to).map_or(began, |failed| failed.since);
        // The backoff grows, because each attempt delays commands. An outdated leader has no commands to delay, so its
        // backoff stays short.
        let pause = match gate.releases.outdated() {
            Some(_) => INTERVAL,
            None => now.saturating_sub(since).clamp(INTERVAL, TRANSFER_PAUSE_MAX),
        };
        self.failed.insert(to.clone(), FailedTransfer { since, retry_at: now + pause, error });
        RETRY_WAIT
    }
}
