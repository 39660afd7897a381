//! The changes that a node has seen, which the charts mark: its starts, builds, backups and findings, and the leaders
//! and members of its cluster.

use std::collections::{BTreeMap, BTreeSet};

use catga_operator_api::monitoring::{Build, Change, ChangeKind, NodeFinding};
use catga_runtime::{ClusterStatus, FindingCode, MemberState};
use serde::{Deserialize, Serialize};

use crate::answers::known_items;
use crate::nodes::finding::public_parameters;
use crate::requests::route_health::RoutePast;

/// The most changes that a node keeps, and that a cluster reports.
const CHANGES_MAX: usize = 200;

/// Members that see the same change of the members within this time report one change.
const SAME_CHANGE_MS: u64 = 60_000;

/// A member that is unreachable for less time is no change.
const UNREACHABLE_MS: u64 = 2000;

type Parameters = BTreeMap<String, String>;

/// The changes, and what a node compares with after a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Remembered {
    /// Oldest first.
    #[serde(deserialize_with = "known_items")]
    pub(crate) changes: Vec<Change>,
    pub(crate) build: Option<Build>,
    pub(crate) last_backup_ms: Option<u64>,
    #[serde(default)]
    pub(crate) routes: Vec<(String, RoutePast)>,
}

/// What this process saw when it last looked for changes.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// None without a leader.
    term: Option<u64>,
    leader: Option<String>,
    /// Each with its vote. Empty before the first look.
    members: BTreeMap<String, bool>,
    /// Since when each member is unreachable, and whether that is noted.
    unreachable: BTreeMap<String, (u64, bool)>,
    findings: BTreeSet<Parameters>,
}

impl Remembered {
    pub(crate) fn note(
        &mut self,
        at_ms: u64,
        kind: ChangeKind,
        node: &str,
        parameters: Parameters,
    ) {
        self.changes.push(Change { at_ms, kind, node: node.to_owned(), parameters });
        while self.changes.len() > CHANGES_MAX {
            // A finding that comes and goes must not displace the builds and leaders.
            let is_finding = |change: &Change| change.parameters.contains_key("code");
            let are_many =
                self.changes.iter().filter(|change| is_finding(change)).count() > CHANGES_MAX / 2;
            let oldest = self.changes.iter().position(|change| !are_many || is_finding(change));
            self.changes.remove(oldest.unwrap_or(0));
        }
    }

    pub(crate) fn note_start(&mut self, at_ms: u64, node: &str, build: Build) {
        let mut kind = ChangeKind::Started;
        let mut parameters = Parameters::new();
        if let Some(before) = self.build.replace(build.clone()).filter(|before| *before != build) {
            kind = ChangeKind::Build;
            parameters.insert("build".into(), build.name_beside(&before));
            parameters.insert("before".into(), before.name_beside(&build));
        }
        self.note(at_ms, kind, node, parameters);
    }

    pub(crate) fn note_backup(&mut self, at_ms: Option<u64>, node: &str) {
        if let Some(at_ms) = at_ms.filter(|at_ms| self.last_backup_ms != Some(*at_ms)) {
            self.last_backup_ms = Some(at_ms);
            self.note(at_ms, ChangeKind::Backup, node, Parameters::new());
        }
    }
}

/// Each comparison notes what has changed since its last call.
impl Seen {
    /// When this node first saw that it cannot reach `member`.
    pub(crate) fn unreachable_since(&self, member: &str) -> Option<u64> {
        self.unreachable.get(member).map(|(since_ms, _)| *since_ms)
    }

    pub(crate) fn compare_members(
        &mut self,
        status: &ClusterStatus,
        now_ms: u64,
        remembered: &mut Remembered,
    ) {
        let own = status.node.as_str();
        let is_first = self.members.is_empty();
        let members: BTreeMap<_, _> = status
            .members
            .iter()
            .map(|member| (member.name.to_string(), member.has_vote))
            .collect();
        if let Some(leader) = status.leader.as_ref().map(ToString::to_string) {
            let before = self.leader.replace(leader.clone());
            // A node that has just started does not know since when another one leads.
            let is_new = before.as_ref().map_or(leader == own, |before| *before != leader);
            if is_new && members.len() > 1 {
                let mut parameters = Parameters::new();
                parameters.extend(before.map(|before| ("before".to_owned(), before)));
                parameters.insert("term".into(), status.term.to_string());
                remembered.note(now_ms, ChangeKind::Leader, &leader, parameters);
            }
        }
        for (name, has_vote) in &members {
            let kind = match self.members.remove(name) {
                None if is_first => continue,
                None => ChangeKind::Joined,
                Some(false) if *has_vote => ChangeKind::Promoted,
                Some(_) => continue,
            };
            remembered.note(now_ms, kind, name, Parameters::new());
        }
        for name in std::mem::replace(&mut self.members, members).keys() {
            remembered.note(now_ms, ChangeKind::Left, name, Parameters::new());
        }
    }

    pub(crate) fn compare_links(
        &mut self,
        status: &ClusterStatus,
        now_ms: u64,
        remembered: &mut Remembered,
    ) {
        let before = std::mem::take(&mut self.unreachable);
        for member in
            status.members.iter().filter(|member| member.state == MemberState::Unreachable)
        {
            let name = member.name.as_str();
            let (since_ms, was_noted) = before.get(name).copied().unwrap_or((now_ms, false));
            let is_due = !was_noted && now_ms >= since_ms + UNREACHABLE_MS;
            if is_due {
                remembered.note(since_ms, ChangeKind::Unreachable, name, Parameters::new());
            }
            self.unreachable.insert(name.to_owned(), (since_ms, was_noted || is_due));
        }
    }

    pub(crate) fn compare_findings(
        &mut self,
        status: &ClusterStatus,
        findings: &[NodeFinding],
        now_ms: u64,
        remembered: &mut Remembered,
    ) {
        let own = status.node.as_str();
        let mut before = std::mem::take(&mut self.findings);
        // These have changes of their own kinds.
        let noted =
            [FindingCode::Draining, FindingCode::MemberUnreachable].map(FindingCode::as_str);
        for finding in findings.iter().filter(|finding| !noted.contains(&&*finding.code)) {
            let mut parameters = public_parameters(finding);
            parameters.insert("code".to_owned(), finding.code.clone());
            if self.findings.insert(parameters.clone()) && !before.remove(&parameters) {
                remembered.note(finding.since_ms, ChangeKind::FindingBegan, own, parameters);
            }
        }
        // Only a leader has the findings about scheduled work. So a change of the leader ends no finding.
        let term = status.leader.as_ref().map(|_| status.term);
        if std::mem::replace(&mut self.term, term) == term && term.is_some() {
            for parameters in before {
                remembered.note(now_ms, ChangeKind::FindingEnded, own, parameters);
            }
        }
    }
}

/// The changes of all members, newest first. A change that several have seen appears once, at its earliest time.
pub(crate) fn merge(mut all: Vec<Change>) -> Vec<Change> {
    all.sort_by_key(|change| change.at_ms);
    let mut merged = Vec::<Change>::new();
    for change in all {
        let is_same = |earlier: &Change| match change.kind {
            _ if earlier.kind != change.kind || earlier.node != change.node => false,
            ChangeKind::Leader => earlier.parameters.get("term") == change.parameters.get("term"),
            ChangeKind::Joined
            | ChangeKind::Promoted
            | ChangeKind::Unreachable
            | ChangeKind::Left => change.at_ms - earlier.at_ms < SAME_CHANGE_MS,
            _ => *earlier == change,
        };
        if !merged.iter().rev().take(CHANGES_MAX).any(is_same) {
            merged.push(change);
        }
    }
    merged.reverse();
    merged.truncate(CHANGES_MAX);
    merged
}
