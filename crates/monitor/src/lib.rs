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

pub use history::{CauseTrees, WrongPosition, find_id, job_at, recent_streams};
pub use monitor::{Monitor, ServerFacts};
pub use nodes::nodes_for_viewer;
pub use performance::ClusterPerformance;
pub use requests::FailedRequest;
pub use scans::{ScanBudget, Scans};
pub use series::{SeriesQuery, Split};
