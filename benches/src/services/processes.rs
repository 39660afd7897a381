//! The cases whose nodes are processes: a frozen node, a retried step, and shards.

mod accounts;
mod application;
mod customers;
mod disk;
mod frozen;
mod node;
mod process;
mod retry;
mod shards;

use anyhow::Result;
use harness::{Options, Report};

/// Runs a node with these settings in JSON, until its input closes.
pub(crate) fn run_node(settings: &str) -> Result<()> {
    node::run(&serde_json::from_str(settings)?)
}

/// Adds the selected cases to the report. A case that fails does not stop the others.
pub(super) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    report.notes.extend([frozen::NOTE, retry::NOTE, shards::NOTE].map(str::to_owned));
    let results = [frozen::run, retry::run, shards::share, shards::disk, shards::down]
        .map(|run| run(options, report));
    results.into_iter().collect()
}
