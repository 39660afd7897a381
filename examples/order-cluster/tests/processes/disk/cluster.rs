//! Tests bit flips on one disk of a cluster: in the history, which other nodes repair, and in the log, which cannot be
//! repaired.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_crash_test::{Kill, KillTiming, Ledger, Plan, Target, audit, compare_nodes, run};
use catga_fleet::Servers;
use catga_fuzz::by_tier;
use catga_testkit::Wait;
use tempfile::TempDir;

use super::frames::{Frames, flip};
use crate::operator::{self, start_cluster};

const WAIT: Wait = Wait::secs(30).every_ms(10);

/// Starts three nodes, places orders, and shuts the nodes down.
async fn stopped_cluster() -> (TempDir, Servers, Arc<Ledger>) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut servers = start_cluster(dir.path()).await;
    let kills = vec![Kill { orders: 300, target: Target::Leader, timing: KillTiming::UnderLoad }];
    let plan = Plan { clients: 8, orders: by_tier(500, 1_000), kills, seed: fastrand::u64(..) };
    println!("seed {}", plan.seed);
    let (ledger, report) = run(&mut servers, &plan, |_| {}).await.expect("the crash test runs");
    assert!(report.passed(), "{report}");
    servers.stop().await.expect("the nodes stop");
    (dir, servers, ledger)
}

/// Returns the only file of a short history.
fn history_file(data: &Path) -> PathBuf {
    let files = std::fs::read_dir(data.join("journal/history")).expect("a directory");
    let mut paths = files.map(|file| file.expect("a file").path());
    paths.find(|path| path.extension().is_some_and(|end| end == "history")).expect("a history")
}

fn verify(data: &Path) -> Result<String, String> {
    operator::run(&["verify", data.to_str().expect("UTF-8")], &[])
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_history_of_a_follower_is_repaired_and_never_served() {
    let (_dir, mut servers, ledger) = stopped_cluster().await;
    let data = servers.all()[1].options().dir.clone();
    let path = history_file(&data);
    let records = Frames::of(path.clone()).records();
    // Within a payload: the padding between records is not read.
    let within = |record: usize| records[record].at + 24 + records[record].len / 2;
    let places = [within(records.len() / 2), 30, within(records.len() / 5)];
    for at in places.into_iter().take(by_tier(2, 3)) {
        flip(&path, at);
        let output = verify(&data).expect_err("the history is corrupt");
        assert!(output.contains(".history"), "{at}: {output}");
        servers.spawn().expect("the nodes start");
        servers.wait_until_ready().await.expect("the nodes are ready");
        let follower = &servers.all()[1];
        let is_repaired = || follower.log_since_start().contains("repaired a history segment");
        WAIT.until("the follower has repaired its history", is_repaired).await;
        assert!(
            follower.log_since_start().contains("is corrupt"),
            "{}",
            follower.log_since_start()
        );
        let findings = audit(&servers.addresses(), &ledger).await.expect("an audit");
        assert!(findings.is_empty(), "{at}: {findings}");
        let findings = compare_nodes(&servers).await;
        assert!(findings.is_empty(), "{at}: {findings}");
        servers.stop().await.expect("the nodes stop");
        verify(&data).unwrap_or_else(|output| panic!("{at}: {output}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_corrupt_log_exits_and_the_others_serve() {
    let (_dir, mut servers, ledger) = stopped_cluster().await;
    let log = Frames::of_log(&servers.all()[2].options().dir);
    let records = log.records();
    let middle = records[records.len() / 2];
    flip(&log.path, middle.at + 24 + middle.len / 2);
    servers.spawn().expect("the nodes start");
    let (status, output) = servers.server_mut(2).wait_until_exited().await.expect("the node exits");
    assert!(!status.success(), "{status}: {output}");
    let name = log.path.file_name().expect("a name").to_string_lossy();
    assert!(output.contains(&*name) && output.contains("the log is damaged"), "{output}");
    assert!(output.contains("replace the node"), "{output}");
    for number in [0, 1] {
        servers.server_mut(number).wait_until_ready().await.expect("the node is ready");
    }
    let findings = audit(&servers.addresses()[..2], &ledger).await.expect("an audit");
    assert!(findings.is_empty(), "{findings}");
}
