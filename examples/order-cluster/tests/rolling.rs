//! Tests a rolling restart, as for an upgrade, under load.

#![allow(clippy::print_stdout, reason = "docs/benchmarks.md quotes the result")]

use catga_crash_test::{compare_nodes, rolling_restart};
use catga_fleet::{ServerOptions, Servers};

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_fails_no_request() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = ServerOptions::cluster(env!("CARGO_BIN_EXE_order-cluster"), dir.path());
    let mut servers = Servers::start(options).await.expect("the node starts");
    let restart = rolling_restart(&mut servers, 64, 3).await.expect("all nodes restart");
    println!("{restart}");
    assert!(restart.failed.is_empty(), "{restart}: {:?}", restart.failed.first());
    assert_eq!(restart.restarts, 9);
    assert!(restart.answered > 1_000, "{restart}");
    let findings = compare_nodes(&servers).await;
    assert!(findings.is_empty(), "{findings}");
    servers.stop().await.expect("a graceful shutdown");
}
