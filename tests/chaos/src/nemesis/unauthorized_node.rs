use std::time::{Duration, Instant};

use anyhow::Result;
use catga_fleet::{Server, ServerOptions, free_port};
use fastrand::Rng;

use super::{FaultOutcome, drawn, names};
use crate::cluster::Cluster;

const NAME: &str = "stranger";
const PAUSE: Duration = Duration::from_millis(200);

/// Starts a node that requests to join without credentials: it has neither the cluster's secret nor
/// the home directory of its user, and connects from the clients' network.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let (lasts, asked) = (drawn(rng, 2_000, 5_000), rng.usize(..cluster.len()));
    let options = cluster.hold(asked).await.server.options().clone();
    let home = options.log.with_file_name(NAME);
    let port = free_port(1);
    let variable = |path: &std::path::Path| path.display().to_string();
    let options = ServerOptions::new(&options.program, home.join("data"))
        .node(NAME)
        .join()
        .variable("HOME", variable(&home))
        .variable("XDG_STATE_HOME", variable(&home))
        .variable("TMPDIR", variable(&home))
        .variable("CLUSTER_MEMBERS", format!("http://{}", cluster.addresses()[asked]))
        .variable("CLUSTER_ADDRESS", format!("http://127.0.0.1:{port}"));
    std::fs::create_dir_all(&home)?;
    let mut server = Server::member(options, port, cluster.addresses());
    server.spawn()?;
    let began = Instant::now();
    while began.elapsed() < lasts {
        if let Some(status) = catga_cli::read_status(cluster.addresses()[asked]).await
            && status.members.iter().any(|member| member.id == NAME)
        {
            cluster
                .report_failure(format!("{} accepted a node without the secret", status.node_id));
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    server.kill()?;
    Ok(FaultOutcome::Installed(format!(
        "a node without credentials asked {} to join for {lasts:?}",
        names(&[asked])
    )))
}
