//! The state of all members at one moment. Each member reports itself; the asked node collects the reports, and says
//! whether the cluster serves.

pub(crate) mod finding;
pub(crate) mod report;
pub(crate) mod unreachable;

use std::sync::Arc;
use std::time::Duration;

use catga_operator_api::monitoring::{
    ClusterNodes, ClusterReport, ClusterState, Member, MissingReason, NodeFinding, NodeReport,
};
use catga_runtime::{ClusterStatus, MemberStatus, Question};
use futures_util::lock::Mutex;
use serde::{Deserialize, Serialize};

use crate::Monitor;
use crate::answers::{clock_offset_ms, fit, missing_reason, on_own_clock};
use crate::changes::Seen;
use crate::monitor::{ASKED_MAX, Answered, decode, encode};
use crate::recorder::{Look, Recorder};

pub(crate) const QUESTION: Question =
    Question { name: "node", bytes_max: 64 << 10, wait: Duration::from_secs(1) };

/// The bytes of an answer besides its lists.
const FRAME_BYTES: usize = 4 << 10;

/// How long the answers are reused.
const CACHED: Duration = Duration::from_secs(2);

/// The answer of one member.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeAnswer {
    now_ms: u64,
    report: NodeReport,
    findings: Vec<NodeFinding>,
}

/// The last answers, with the monotonic time of their question. One request asks at a time.
#[derive(Debug, Default)]
pub(crate) struct NodesCache(Mutex<Option<(Duration, Arc<ClusterNodes>)>>);

impl NodesCache {
    pub(crate) async fn get(&self, monitor: &Monitor, recorder: &Recorder) -> Arc<ClusterNodes> {
        let mut cached = self.0.lock().await;
        let host = monitor.node().host();
        let now = host.now();
        if let Some((_, nodes)) = cached.as_ref().filter(|(at, _)| now < *at + CACHED) {
            return Arc::clone(nodes);
        }
        let status = monitor.node().cluster().status();
        let asked_ms = host.wall_ms();
        let answers = monitor.ask_members(status.members.clone(), QUESTION, &encode(&())).await;
        let nodes = Arc::new(merge(&status, &recorder.seen.lock(), asked_ms, answers));
        *cached = Some((now, Arc::clone(&nodes)));
        nodes
    }
}

/// Describes this node within the limit of the question. Findings get most of the space.
pub(crate) fn own_answer(recorder: &Recorder) -> NodeAnswer {
    let Look { mut report, mut findings, .. } = recorder.look();
    let whole = QUESTION.bytes_max - FRAME_BYTES;
    let mut left = QUESTION.bytes_max / 4;
    let rest = whole - left;
    let mut omitted = report.jobs.as_mut().map_or(0, |jobs| fit(&mut jobs.sagas, &mut left));
    omitted += report.jobs.as_mut().map_or(0, |jobs| fit(&mut jobs.backlogs, &mut left));
    omitted += fit(&mut report.systems, &mut left);
    left += rest;
    omitted += fit(&mut findings, &mut left) + fit(&mut report.readers, &mut left);
    report.omitted += omitted;
    NodeAnswer { now_ms: recorder.node.host().wall_ms(), report, findings }
}

/// `nodes` without anything that may quote data.
pub fn nodes_for_viewer(nodes: &ClusterNodes) -> ClusterNodes {
    let findings = nodes.findings.iter().map(finding::for_viewer).collect();
    ClusterNodes { cluster: nodes.cluster.clone(), findings }
}

fn merge(status: &ClusterStatus, seen: &Seen, now_ms: u64, answers: Vec<Answered>) -> ClusterNodes {
    let mut nodes = Vec::new();
    let mut findings = Vec::new();
    for (MemberStatus { name, endpoint, has_vote, .. }, answer, at_ms) in answers {
        let answer = answer.and_then(|bytes| decode::<NodeAnswer>(&bytes));
        let missing = answer.as_ref().err().map(|why| missing_reason(*why));
        let clock_offset_ms =
            answer.as_ref().map_or(0, |answer| clock_offset_ms(&(now_ms..=at_ms), answer.now_ms));
        let shift = |ms| on_own_clock(ms, clock_offset_ms);
        let report = answer.ok().map(|NodeAnswer { mut report, findings: found, .. }| {
            let shifted =
                |finding: NodeFinding| NodeFinding { since_ms: shift(finding.since_ms), ..finding };
            findings.extend(found.into_iter().map(shifted));
            report.started_ms = shift(report.started_ms);
            report.last_backup_ms = report.last_backup_ms.map(shift);
            report.backup_current_ms =
                report.backup_current_ms.map(|at_ms| if at_ms == 0 { 0 } else { shift(at_ms) });
            report
        });
        let unreachable_since_ms = seen.unreachable_since(name.as_str());
        let name = name.to_string();
        nodes.push(Member {
            name,
            endpoint,
            has_vote,
            missing,
            unreachable_since_ms,
            clock_offset_ms,
            report,
        });
    }
    let reports = nodes.iter().filter_map(|member| member.report.as_ref());
    let known = reports
        .filter(|report| report.leader.is_some())
        .map(|report| (report.term, report.leader.clone()));
    let own = (status.term, status.leader.as_ref().map(ToString::to_string));
    let (term, leader) = known.max().unwrap_or(own);
    let cluster = ClusterReport {
        now_ms,
        asked_node: status.node.to_string(),
        state: state_of(&nodes, leader.as_deref(), status.guarantees.log == "raft"),
        leader,
        term: term.max(status.term),
        log: status.guarantees.log.to_owned(),
        survives: status.guarantees.survives.to_string(),
        engine_version: status.engine.active,
        is_changing: status.is_changing,
        unasked: status.members.len().saturating_sub(ASKED_MAX),
        nodes,
    };
    crate::requests::share_releases(&mut findings);
    ClusterNodes { cluster, findings }
}

fn state_of(nodes: &[Member], leader: Option<&str>, needs_quorum: bool) -> ClusterState {
    let runs = |member: &&Member| {
        !matches!(member.missing, Some(MissingReason::Silent | MissingReason::Stopping))
    };
    let voters = || nodes.iter().filter(|member| member.has_vote);
    // A leader without a report is taken at the word of its followers.
    let leads = |member: &Member| {
        Some(&*member.name) == leader
            && member.report.as_ref().is_none_or(|report| report.leader.as_deref() == leader)
    };
    if needs_quorum && voters().filter(runs).count() * 2 <= voters().count() {
        ClusterState::NoQuorum
    } else if !nodes
        .iter()
        .filter_map(|member| member.report.as_ref())
        .any(|report| report.is_ready)
    {
        ClusterState::Unavailable
    } else if nodes.iter().filter(runs).any(leads) {
        ClusterState::Serving
    } else {
        ClusterState::NoLeader
    }
}
