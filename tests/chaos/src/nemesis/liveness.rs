use std::time::{Duration, Instant};

use anyhow::Result;
use catga_crash_test::harness::probe;

use crate::cluster::{Cluster, Node};

/// Time limit of `/livez`: shorter than the time after which a server at its connection limit
/// closes idle connections.
const ANSWER_WAIT: Duration = Duration::from_secs(4);
/// Time limit until a process listens.
const START_WAIT: Duration = Duration::from_secs(20);
/// Time for a process to end once it has closed its port.
const EXIT_WAIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// Waits until a node answers `GET /livez`, and records a failure if it does not.
///
/// # Errors
/// If the harness fails.
pub(super) async fn wait_until_alive(
    cluster: &Cluster,
    node: &mut Node,
    number: usize,
) -> Result<()> {
    let began = Instant::now();
    while let Err(why) = probe(cluster.addresses()[number], "/livez", ANSWER_WAIT).await {
        if let Err(ended) = node.server.check_running() {
            return cluster.report_exit(node, ended);
        }
        if began.elapsed() > START_WAIT {
            cluster
                .report_failure(format!("node{} has not started: /livez gets {why}", number + 1));
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Sends `GET /livez` to a started node until `lasts` has passed. The answer depends on no other
/// node and no disk, so a single missing answer is a failure, as is an exit.
///
/// # Errors
/// If the harness fails.
pub(super) async fn check_alive(
    cluster: &Cluster,
    node: &mut Node,
    number: usize,
    lasts: Duration,
) -> Result<()> {
    let began = Instant::now();
    while node.server.pid().is_some() && began.elapsed() < lasts {
        let answered = probe(cluster.addresses()[number], "/livez", ANSWER_WAIT).await;
        if answered.is_err() {
            // A node whose start fails closes its port before its process ends.
            tokio::time::sleep(EXIT_WAIT).await;
        }
        if let Err(ended) = node.server.check_running() {
            return cluster.report_exit(node, ended);
        }
        if let Err(why) = answered {
            cluster.report_failure(format!("node{} runs, and /livez gets {why}", number + 1));
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
