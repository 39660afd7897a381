//! Tests a rolling restart, as for an upgrade, under load.

use catga_crash_test::{compare_nodes, rolling_restart};
use catga_fuzz::by_tier;

use crate::operator::start_cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_fails_no_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_cluster(dir.path()).await;
    let rounds = by_tier(1, 3);
    let restart = rolling_restart(&mut servers, 64, rounds).await.expect("all nodes restart");
    println!("{restart}");
    assert!(restart.failed.is_empty(), "{restart}: {:?}", restart.failed.first());
    assert_eq!(restart.restarts, 3 * rounds);
    assert!(restart.answered > by_tier(300, 1_000), "{restart}");
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");
    servers.stop().await.expect("a graceful shutdown");
}
