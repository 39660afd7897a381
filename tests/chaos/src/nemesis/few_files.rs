use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use fastrand::Rng;
use tokio::net::TcpStream;

use super::liveness::{check_alive, wait_until_alive};
use super::{FaultOutcome, Target, drawn, names};
use crate::cluster::Cluster;

/// Time limit for connecting; a timeout means that the node accepts no more connections.
const CONNECT_WAIT: Duration = Duration::from_millis(200);

/// Restarts a node with a low limit of open files, and opens more idle connections than that, as
/// load balancers and dead clients do.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let (lasts, files) = (drawn(rng, 2_000, 8_000), rng.u64(256..=512));
    let victims = Target::Any.choose(cluster, rng).await;
    let mut held = cluster.hold_all(&victims).await;
    let mut idle = 0;
    for (node, victim) in held.iter_mut().zip(&victims) {
        node.restart_by(["prlimit".to_owned(), format!("--nofile={files}:{files}")])?;
        wait_until_alive(cluster, node, *victim).await?;
        let connections = connect(cluster.addresses()[*victim], files).await;
        idle += connections.len();
        check_alive(cluster, node, *victim, lasts).await?;
        drop(connections);
        node.restart()?;
    }
    let who = names(&victims);
    Ok(FaultOutcome::Installed(format!(
        "{who} had {files} files and {idle} idle connections for {lasts:?}"
    )))
}

async fn connect(node: SocketAddr, max: u64) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for _ in 0..max {
        match tokio::time::timeout(CONNECT_WAIT, TcpStream::connect(node)).await {
            Ok(Ok(connection)) => connections.push(connection),
            _ => break,
        }
    }
    connections
}
