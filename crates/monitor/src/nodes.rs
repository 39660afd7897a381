//! The state of all members at one moment. Each member reports itself; the asked node collects the reports, and says
//! whether the cluster serves.

mod finding;
mod report;
pub(crate) mod unreachable;

use std::sync::Arc;
use std::time::Duration;

use catga_runtime::{ClusterStatus, MemberStatus, Question};
use futures_util::lock::Mutex;
use serde::{Deserialize, Serialize};

pub use self::finding::{NodeFinding, ViewerFinding};
pub(crate) use self::report::SAGA_STATES;
pub use self::report::{Build, Jobs, NodeReport, Reader, SagaCount, SendBacklog, System};
use crate::Monitor;
use crate::answers::{MissingReason, clock_offset_ms, fit, on_own_clock};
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

/// All members of a cluster, and their findings.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaNodes))]
pub struct ClusterNodes {
    /// The cluster and its members.
    #[serde(flatten)]
    pub cluster: ClusterReport,
    /// The findings of all members that have answered.
    pub findings: Vec<NodeFinding>,
}

/// What a viewer gets of [`ClusterNodes`].
#[derive(Debug, Serialize)]
pub struct ViewerNodes<'n> {
    #[serde(flatten)]
    cluster: &'n ClusterReport,
    findings: Vec<ViewerFinding<'n>>,
}

/// A cluster and its members. Viewers get all of it, so it must never contain data or an error text.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaClusterReport))]
#[serde(rename_all = "camelCase")]
pub struct ClusterReport {
    /// When the members were asked, in milliseconds since 1970. All times are on the clock of the asked node.
    pub now_ms: u64,
    /// The node that has asked the members.
    pub asked_node: String,
    /// Whether the cluster takes commands.
    pub state: ClusterState,
    /// The leader of the latest term, if it is known.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub leader: Option<String>,
    /// The latest term that a member knows.
    pub term: u64,
    /// The kind of log, such as `raft`.
    pub log: String,
    /// What an acknowledged command survives: `nothing`, `process-end`, `minority`, `power-loss` or `failover`.
    pub survives: String,
    /// The engine version in force.
    pub engine_version: u32,
    /// True while the voters are being changed.
    pub is_changing: bool,
    /// The number of members beyond the 32 that were asked.
    pub unasked: usize,
    /// The members, by name.
    pub nodes: Vec<Member>,
}

/// Whether a cluster takes commands, as far as the asked node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaClusterState))]
#[serde(rename_all = "kebab-case")]
pub enum ClusterState {
    /// A leader answers, and a member is ready.
    Serving,
    /// No leader is known, or it does not answer.
    NoLeader,
    /// No majority of the voters answers.
    NoQuorum,
    /// No member that answers is ready.
    Unavailable,
}

/// One member of a cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaMember))]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its name.
    pub name: String,
    /// The address of its HTTP server, if it is known.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub endpoint: Option<String>,
    /// True for a voter, and false for a learner.
    pub has_vote: bool,
    /// Why it has no report.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub missing: Option<MissingReason>,
    /// When the asked node first saw that it has no connection to it.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub unreachable_since_ms: Option<u64>,
    /// By how much its clock is ahead of that of the asked node, in whole seconds.
    pub clock_offset_ms: i64,
    /// What it says about itself.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub report: Option<NodeReport>,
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
        let nodes =
            Arc::new(ClusterNodes::new((&status, &recorder.seen.lock()), asked_ms, answers));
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

impl ClusterNodes {
    /// The same without anything that may quote data.
    pub fn for_viewer(&self) -> ViewerNodes<'_> {
        let findings = self.findings.iter().map(NodeFinding::for_viewer).collect();
        ViewerNodes { cluster: &self.cluster, findings }
    }

    fn new((status, seen): (&ClusterStatus, &Seen), now_ms: u64, answers: Vec<Answered>) -> Self {
        let mut nodes = Vec::new();
        let mut findings = Vec::new();
        for (MemberStatus { name, endpoint, has_vote, .. }, answer, at_ms) in answers {
            let answer = answer.and_then(|bytes| decode::<NodeAnswer>(&bytes));
            let missing = answer.as_ref().err().map(|why| MissingReason::from(*why));
            let clock_offset_ms =
                answer.as_ref().map_or(0, |it| clock_offset_ms(&(now_ms..=at_ms), it.now_ms));
            let shift = |ms| on_own_clock(ms, clock_offset_ms);
            let report = answer.ok().map(|NodeAnswer { mut report, findings: found, .. }| {
                let shifted = |it: NodeFinding| NodeFinding { since_ms: shift(it.since_ms), ..it };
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
        let known = reports.filter(|it| it.leader.is_some()).map(|it| (it.term, it.leader.clone()));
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
        Self { cluster, findings }
    }
}

fn state_of(nodes: &[Member], leader: Option<&str>, needs_quorum: bool) -> ClusterState {
    let runs =
        |it: &&Member| !matches!(it.missing, Some(MissingReason::Silent | MissingReason::Stopping));
    let voters = || nodes.iter().filter(|member| member.has_vote);
    // A leader without a report is taken at the word of its followers.
    let leads = |it: &Member| {
        Some(&*it.name) == leader
            && it.report.as_ref().is_none_or(|it| it.leader.as_deref() == leader)
    };
    if needs_quorum && voters().filter(runs).count() * 2 <= voters().count() {
        ClusterState::NoQuorum
    } else if !nodes.iter().filter_map(|it| it.report.as_ref()).any(|report| report.is_ready) {
        ClusterState::Unavailable
    } else if nodes.iter().filter(runs).any(leads) {
        ClusterState::Serving
    } else {
        ClusterState::NoLeader
    }
}
