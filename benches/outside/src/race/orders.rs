//! Keyed orders over HTTP, at three nodes of the order service.
//!
//! The clients are our own. h2load cannot vary a header, and wrk adds estimated samples to its latencies, which then
//! cannot be compared with those of h2load and pgbench.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;
use harness::Figures;

use super::Case;
use super::meter::{Answers, Meter};
use super::metrics::Metrics;
use crate::customers::Customers;
use crate::process::{NodeProcess, free_addresses, temporary_dir};

pub(super) async fn round(program: &Path, case: Case) -> Result<Figures> {
    let (dir, members) = (temporary_dir()?, &free_addresses::<3>()?);
    let mut nodes = NodeProcess::cluster(|| Command::new(program), dir.path(), members).await?;
    let metrics =
        Metrics { members, is_leader: "catga_is_leader", applied: "catga_applied_offset" };
    let target = metrics.target(case, &[]).await?;
    // A cluster records some effects at its start.
    let before = metrics.applied()?.into_iter().max().unwrap_or_default();

    let meter = Meter::start(nodes.iter().map(NodeProcess::id).collect())?;
    let (mut customers, start) = (Customers::with_keys(), Instant::now());
    let (latency, failed) = customers.place_for(members[target], case.clients, case.time()).await?;
    let (acknowledged, seconds) = (customers.placed, start.elapsed().as_secs_f64());
    metrics.wait_for(before + acknowledged).await?;
    for node in &mut nodes {
        node.wait_for_view().await?;
    }
    let figures = meter.finish(&Answers { acknowledged, failed, seconds, latency })?;

    // Fails if another node lacks an order of the sample.
    customers.read(&nodes[(target + 1) % nodes.len()]).await?;
    Ok(figures)
}
