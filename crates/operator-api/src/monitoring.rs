//! The replies of `/cluster/nodes` and `/cluster/series`: the state of all members, and their time series.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// All members of a cluster, and their findings.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaNodes))]
pub struct ClusterNodes {
    /// The cluster and its members.
    #[serde(flatten)]
    pub cluster: ClusterReport,
    /// The findings of all members that have answered.
    pub findings: Vec<NodeFinding>,
}

/// A cluster and its members. Viewers get all of it, so it must never contain data or an error text.
#[derive(Clone, Debug, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

/// One member of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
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

/// What a member says about itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaNodeReport))]
#[serde(rename_all = "camelCase")]
pub struct NodeReport {
    /// `leader`, `follower`, `learner`, `candidate`, `draining` or `no-quorum`.
    pub state: String,
    /// True if it accepts commands and queries.
    pub is_ready: bool,
    /// The leader that it knows.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub leader: Option<String>,
    /// The latest term that it knows.
    pub term: u64,
    /// The build that it runs.
    pub build: Build,
    /// The newest engine version that it supports.
    pub supported_engine_version: u32,
    /// The position up to which it has applied the journal.
    pub position: String,
    /// The number of effects up to that position.
    pub offset: u64,
    /// When its server started, in milliseconds since 1970.
    pub started_ms: u64,
    /// The free space for its data directory, if it has one.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub disk_free_bytes: Option<u64>,
    /// How long its certificate for peers is still valid, if it has one.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub certificate_expires_in_s: Option<u64>,
    /// True if its server can make backups.
    pub has_backup_directory: bool,
    /// When it or its schedule made the last backup, if it remembers one.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub last_backup_ms: Option<u64>,
    /// With scheduled backups, the time up to which it knows that they have everything; 0 if it knows of none.
    pub backup_current_ms: Option<u64>,
    /// The readers of events that run on it, with those that need an operator first.
    pub readers: Vec<Reader>,
    /// The other systems and applications that it calls.
    pub systems: Vec<System>,
    /// The open sagas and jobs of the cluster, if this node counts them.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub jobs: Option<Jobs>,
    /// The number of findings and other items that did not fit into its answer.
    pub omitted: usize,
}

/// A build of the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaBuild))]
pub struct Build {
    /// The version that the program gives its routes.
    pub version: String,
    /// The hash of the executable, if it can be read.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub hash: Option<String>,
}

impl Build {
    /// The version, with the beginning of the hash if `other` has the same version.
    pub fn name_beside(&self, other: &Self) -> String {
        match self.hash.as_ref().and_then(|hash| hash.get(..7)) {
            Some(hash) if self.version == other.version => format!("{} ({hash})", self.version),
            _ => self.version.clone(),
        }
    }
}

/// A reader of events on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaReader))]
#[serde(rename_all = "camelCase")]
pub struct Reader {
    /// Its name.
    pub name: String,
    /// `subscriber`, `inbox`, `outbox`, `table` or `projection`.
    pub kind: String,
    /// The effects that it has not processed.
    pub behind: u64,
    /// How long the oldest event or row of a subscriber or a bridge has waited; null if none waits, or it is unknown.
    pub backlog_age_s: Option<u64>,
    /// The dead letters of a subscriber, a bridge or a table.
    pub dead_letters: usize,
    /// The events that wait behind those.
    pub parked: usize,
    /// True if it is paused or quarantined.
    pub is_stopped: bool,
}

/// Another system that a node calls.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSystem))]
#[serde(rename_all = "camelCase")]
pub struct System {
    /// Its name.
    pub name: String,
    /// `dependency`, or `import` for another application.
    pub kind: String,
    /// True while the breaker of a dependency is open, or an import does not respond.
    pub is_down: bool,
}

/// The open sagas and jobs of a cluster, as they were last counted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaJobs))]
#[serde(rename_all = "camelCase")]
pub struct Jobs {
    /// The open sagas.
    pub sagas: Vec<OpenSagas>,
    /// The jobs that wait.
    pub waiting_sends: u64,
    /// Those of them that keep failing.
    #[serde(default)]
    pub failing_sends: u64,
    /// The jobs that are dead letters.
    pub dead_sends: u64,
    /// The commands with jobs that are due, the oldest first.
    pub backlogs: Vec<SendBacklog>,
}

/// The jobs of one command that are due and have not ended, also if they are paused.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSendBacklog))]
#[serde(rename_all = "camelCase")]
pub struct SendBacklog {
    /// The name of the command.
    pub command: String,
    /// Their number.
    pub count: u64,
    /// How long the oldest has been due.
    pub age_s: u64,
}

/// The open sagas of one command in one state.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaOpenSagas))]
pub struct OpenSagas {
    /// The command that began them.
    pub command: String,
    /// `running`, `waiting`, `paused`, `compensating` or `stuck`.
    pub state: String,
    /// Their number.
    pub count: u64,
}

/// One reason why a member is not healthy.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaFinding))]
#[serde(rename_all = "camelCase")]
pub struct NodeFinding {
    /// The member that reports it.
    pub node: String,
    /// The kind of the problem, such as `work-stalled`.
    pub code: String,
    /// What it concerns. A viewer gets only names that the program declares.
    pub parameters: BTreeMap<String, String>,
    /// When the member first saw it, in milliseconds since 1970.
    pub since_ms: u64,
    /// True if the member is not ready because of it.
    pub blocking: bool,
    /// The problem and its remedy in English. It may quote data, so a viewer does not get it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// A member that has not answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaMissingNode))]
pub struct MissingNode {
    /// Its name.
    pub node: String,
    /// Why its answer is missing.
    pub reason: MissingReason,
}

/// Why a member has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaMissingReason))]
#[serde(rename_all = "kebab-case")]
pub enum MissingReason {
    /// No response arrived in time.
    Silent,
    /// It has no server with operator routes, or has not started it yet.
    NoOperatorRoutes,
    /// It shuts down.
    Stopping,
    /// Its answer exceeds the limit.
    TooLarge,
    /// The question or the answer cannot be decoded.
    Unreadable,
    /// A value that only a later release knows.
    #[doc(hidden)]
    #[serde(other, skip_serializing)]
    Unknown,
}

/// The series of a cluster. They contain only numbers and the names that the program declares, so viewers get them too.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSeries))]
#[serde(rename_all = "camelCase")]
pub struct ClusterSeries {
    /// The beginning of the first point, in milliseconds since 1970.
    pub start_ms: u64,
    /// The length of each point.
    pub point_ms: u64,
    /// The sampled time of each point; null if no node has sampled it. A rate is a count divided by this.
    pub seconds: Vec<Option<f32>>,
    /// The selected series. A count that was zero in the whole period has none.
    pub series: Vec<SeriesLine>,
    /// The changes of the period, newest first, if they were asked for.
    pub changes: Vec<Change>,
    /// The members whose series are not included.
    pub missing: Vec<MissingNode>,
    /// True if a node has left out series, since it has too many or its answer was too large.
    pub truncated: bool,
}

impl ClusterSeries {
    /// The series of `metric`.
    pub fn of(&self, metric: Metric) -> impl Iterator<Item = &SeriesLine> {
        self.series.iter().filter(move |line| line.metric == metric)
    }
}

/// One series.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaSeriesLine))]
pub struct SeriesLine {
    /// What it measures.
    pub metric: Metric,
    /// The message, reader, node or system; null for the sum of all.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub subject: Option<String>,
    /// The bucket, stage or state; null for the sum of all.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub part: Option<String>,
    /// The value of each point; null if it is not known.
    pub values: Vec<Option<f32>>,
}

impl SeriesLine {
    /// The sum of all known values.
    pub fn total(&self) -> f64 {
        self.values.iter().flatten().copied().map(f64::from).sum()
    }
}

/// What a series measures. A count is the increase within a point, and a level is the highest value in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaMetric))]
#[serde(rename_all = "kebab-case")]
pub enum Metric {
    /// The answered commands of each message.
    Commands,
    /// Those that were rejected.
    Rejections,
    /// Those that ended in a fault.
    Faults,
    /// The handler runs that were repeated after a conflict.
    Reruns,
    /// The seconds that the commands of each message took together.
    Time,
    /// The commands of each message by duration. The part `n` took up to 50 µs × 2ⁿ, and 19 took longer.
    Latency,
    /// The seconds of each message in each stage.
    Stage,
    /// The syncs of each node that took at least as long as the part says.
    SlowSyncs,
    /// The level of effects that each reader has not processed.
    Lag,
    /// The level of open sagas, with their state as the part.
    Sagas,
    /// The level of jobs that have not run, with their state as the part.
    Sends,
    /// The calls of each other system.
    DependencyCalls,
    /// Those that failed, timed out or were refused.
    DependencyFaults,
    /// The level of calls that wait for each other system.
    DependencyWaiting,
    /// The calls of each imported application.
    ImportCalls,
    /// Those that ended in a fault.
    ImportFaults,
    /// The attempts of deliveries, jobs and steps that were postponed for each import.
    ImportPostponed,
    /// The level of seconds by which the copy of each import is behind.
    ImportLag,
    /// The calls by each other application.
    ExportCalls,
    /// Those that ended in a fault.
    ExportFaults,
    /// The level of effects after the recorded cursor of each importer.
    ExportLag,
    /// The requests to the routes of the program. The part is `done`, `refused` (4xx) or `failed` (5xx).
    Requests,
    /// The same by duration, with the parts of `Latency`.
    RequestLatency,
    /// The seconds of processor time that each node has `used`, and in which its machine was `waiting` for one.
    Processor,
    /// The level of resident bytes of each node.
    Memory,
    /// The calls of each query, and of each command without a `Tx`.
    PlainCalls,
    /// Those that ended in a fault, or were dropped.
    PlainFaults,
    /// The seconds that they took together.
    PlainTime,
    /// The same calls by duration, with the parts of `Latency`.
    PlainLatency,
}

impl Metric {
    /// True for a level, and false for a count.
    pub fn is_level(self) -> bool {
        use Metric::{DependencyWaiting, ExportLag, ImportLag, Lag, Memory, Sagas, Sends};
        matches!(self, Lag | Sagas | Sends | DependencyWaiting | ImportLag | ExportLag | Memory)
    }
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaChange))]
#[serde(rename_all = "camelCase")]
pub struct Change {
    /// When it was seen, in milliseconds since 1970.
    pub at_ms: u64,
    /// What has happened.
    pub kind: ChangeKind,
    /// The node that it concerns.
    pub node: String,
    /// The `build` and that `before`; the `term` and the leader `before`; or the `code` of a finding with the parameters
    /// that viewers may see.
    pub parameters: BTreeMap<String, String>,
}

/// What has happened to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaChangeKind))]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// It has started.
    Started,
    /// It has started with another build.
    Build,
    /// It has stopped in order.
    Stopped,
    /// It has become the leader.
    Leader,
    /// It has become a member.
    Joined,
    /// It has become a voter.
    Promoted,
    /// Another member cannot reach it.
    Unreachable,
    /// It is no longer a member.
    Left,
    /// It has made a backup.
    Backup,
    /// It has a new finding.
    FindingBegan,
    /// One of its findings has ended.
    FindingEnded,
}
