//! What the nodes of a cluster remember and tell about themselves, for the dashboard and the command line.
//!
//! A server with operator routes starts it, so a node without one does none of this work.

mod answers;
mod changes;
mod history;
mod metrics_text;
mod monitor;
mod nodes;
mod performance;
mod recorder;
mod requests;
mod scans;
mod series;

pub use answers::{MissingNode, MissingReason};
pub use changes::{Change, ChangeKind};
pub use history::{
    Cause, CauseKind, CauseState, CauseTree, CauseTrees, EffectJob, FoundIds, RecentStreams,
    WrongPosition, find_id, recent_streams,
};
pub use monitor::{Monitor, ServerFacts};
pub use nodes::{
    Build, ClusterNodes, ClusterReport, ClusterState, Jobs, Member, NodeFinding, NodeReport,
    Reader, SagaCount, SendBacklog, System, ViewerFinding, ViewerNodes,
};
pub use performance::{AdviceList, ClusterPerformance, HotStreams, LastProfile, SlowCommands};
pub use requests::FailedRequest;
pub use scans::{ScanBudget, Scans};
pub use series::{ClusterSeries, Metric, SeriesLine, SeriesQuery, Split};
