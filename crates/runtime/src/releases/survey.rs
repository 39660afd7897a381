//! Asks the members for their schemas, and transfers the leadership to a node whose events all can read.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_core::NodeName;
use catga_host::timeout;
use catga_journal::Role;
use futures_util::future::join_all;

use super::verdict::{Peer, Verdict};
use crate::commit::Committer;
use crate::forward::{ReleaseAnswer, release_of};
use crate::race::unless;
use crate::{MemberState, MembershipChange, PeerCalls};

const INTERVAL: Duration = Duration::from_millis(500);

/// The interval while there is no verdict, for which commands may wait.
const RETRY_WAIT: Duration = Duration::from_millis(50);

/// How long a member that is connected may be silent before it no longer counts. It may be starting.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How long a member has to take the leadership. It is not asked again in the same term.
const TRANSFER_WAIT: Duration = Duration::from_secs(5);

struct Survey<'a> {
    committer: &'a Committer,
    peers: &'a dyn PeerCalls,
    silent_since: BTreeMap<NodeName, Duration>,
    /// The members that have not taken the leadership in `term`.
    failed: BTreeSet<NodeName>,
    term: u64,
}

impl Committer {
    /// Why this node would transfer the leadership to another one, if it would.
    pub(crate) fn reason_to_yield(&self) -> Option<String> {
        if let Some(fault) = self.releases.outdated() {
            return Some(fault.message().to_owned());
        }
        let verdict = self.releases.verdict(self.journal.term())?;
        verdict
            .held
            .iter()
            .find(|it| !self.releases.is_registered(&it.schema))
            .map(ToString::to_string)
    }

    /// Runs until the journal closes. It sends requests only while this node has an unregistered schema, or is
    /// outdated and leads.
    pub(crate) async fn compare_releases(self: Arc<Self>) {
        let (Some(peers), Some(registrations)) = (&self.peers, &self.releases.registrations) else {
            return;
        };
        let (silent_since, failed) = Default::default();
        let mut survey =
            Survey { committer: &self, peers: &**peers, silent_since, failed, term: 0 };
        let changes = self.journal.leadership_changes();
        while !changes.is_closed() {
            // Read before the leadership, so that no change in between is missed.
            let seen = changes.get();
            let round = async {
                match survey.round().await {
                    Some(wait) => {
                        _ = unless(self.releases.wants_verdict.notified(), self.host.sleep(wait))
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
    /// Returns the time until the next round; none if only a new registration or a new leader calls for one.
    async fn round(&mut self) -> Option<Duration> {
        let Committer { releases, journal, .. } = self.committer;
        if let Err(fault) = releases.read_registrations(&**journal).await {
            tracing::debug!(%fault, "cannot read the registrations of schemas; trying again");
            return Some(INTERVAL);
        }
        let leadership = journal.leadership();
        let leads = leadership.role == Role::Leader;
        let has_question = match releases.outdated() {
            Some(_) => {
                self.committer.withdraw();
                leads
            }
            None => releases.has_unregistered(),
        };
        let leader = leadership.leader.filter(|_| has_question)?;
        if std::mem::replace(&mut self.term, leadership.term) != leadership.term {
            self.failed.clear();
        }
        let verdict = self.ask(&leader).await.map(Arc::new);
        releases.change(|state| state.verdict = verdict.clone().map(|it| (self.term, it)));
        let Some(verdict) = verdict else { return Some(RETRY_WAIT) };
        match verdict.stand_ins.first().filter(|_| leads) {
            Some(successor) => Some(self.transfer(&successor.name, &verdict).await),
            None => Some(INTERVAL),
        }
    }

    /// None if the answer of a silent member may change the verdict.
    async fn ask(&mut self, leader: &NodeName) -> Option<Verdict> {
        let Committer { releases, host, node, .. } = self.committer;
        let (asked_at, mut members) = (host.now(), self.peers.members());
        members.retain(|member| member.name != *node);
        let answers = join_all(members.iter().map(|it| release_of(self.peers, &it.name))).await;
        let (mut peers, mut silent_since) = (Vec::new(), BTreeMap::new());
        for (member, answer) in members.into_iter().zip(answers) {
            let release = match answer {
                ReleaseAnswer::Announced { release, .. } => Some(release),
                ReleaseAnswer::FormerBuild => None,
                ReleaseAnswer::Silent if member.state != MemberState::Unreachable => {
                    let since = self.silent_since.get(&member.name).copied();
                    silent_since.insert(member.name, since.unwrap_or(host.now()));
                    continue;
                }
                ReleaseAnswer::Silent | ReleaseAnswer::Stopping => continue,
            };
            let can_lead = member.has_vote && !self.failed.contains(&member.name);
            peers.push(Peer { name: member.name, can_lead, release });
        }
        self.silent_since = silent_since;
        // A node that is cut off gets no answer, and must not conclude that the older nodes have stopped.
        let is_complete = (leader == node || peers.iter().any(|peer| peer.name == *leader))
            && self.silent_since.values().all(|since| host.now() >= *since + SILENCE_MAX);
        let verdict = Verdict::of(&releases.own, &releases.lock().registered, peers, leader);
        (is_complete || !verdict.stand_ins.is_empty()).then_some(Verdict { asked_at, ..verdict })
    }

    async fn transfer(&mut self, to: &NodeName, verdict: &Verdict) -> Duration {
        let why = self.committer.reason_to_yield();
        tracing::info!(%to, why, "transferring the leadership");
        let transfer = self.peers.change(MembershipChange::Lead(to.clone()));
        let error = match timeout(&*self.committer.host, TRANSFER_WAIT, transfer).await {
            Ok(Ok(())) => return INTERVAL,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not take over within {TRANSFER_WAIT:?}"),
        };
        tracing::warn!(%to, why, error, "cannot transfer the leadership");
        // An outdated leader has no other way out.
        if self.committer.releases.outdated().is_some() && verdict.stand_ins.len() == 1 {
            self.failed.clear();
            return INTERVAL;
        }
        self.failed.insert(to.clone());
        RETRY_WAIT
    }
}
