//! Members whose disk is replaced by an older copy of it, on simulated machines.

use std::path::PathBuf;
use std::time::Duration;

use catga::Node;
use catga_host::{Host, Open};
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, name};
use futures_util::FutureExt;

type Copy = Vec<(PathBuf, Vec<u8>)>;

async fn start(cluster: &TestCluster, number: usize) -> Node {
    let data = catga::DataDir::new("/data").segment_bytes(64 << 10);
    let started = cluster.start_with(number, shop(), cluster.config(number).data_dir(data)).await;
    started.expect("the node starts")
}

/// Starts a node that soon purges its log.
async fn start_purging(cluster: &TestCluster, number: usize) -> Node {
    let data = catga::DataDir::new("/data").segment_bytes(4096).log_kept_bytes(0);
    let data = data.checkpoint_bytes(4096).checkpoint_interval(Duration::ZERO);
    let started = cluster.start_with(number, shop(), cluster.config(number).data_dir(data)).await;
    started.expect("the node starts")
}

/// Lets the second and the third node go on until their logs have none of their present segments, and restarts them.
async fn go_on_without_first(cluster: &TestCluster) -> (Node, Node) {
    let (second, third) = tokio::join!(start_purging(cluster, 1), start_purging(cluster, 2));
    order(&second, "bob").await;
    let segments = || {
        let mut paths = Vec::new();
        for number in [1, 2] {
            paths
                .extend(cluster.host(number).disk().paths().into_iter().map(|path| (number, path)));
        }
        paths.retain(|(_, path)| path.extension().is_some_and(|extension| extension == "log"));
        paths
    };
    let former = segments();
    assert!(!former.is_empty());
    while segments().iter().any(|segment| former.contains(segment)) {
        order(&second, "bob").await;
    }
    tokio::join!(second.shutdown(), third.shutdown());
    tokio::join!(start_purging(cluster, 1), start_purging(cluster, 2))
}

/// Starts three nodes that have one order, of which the first leads, and copies the disk of the third.
async fn cluster_and_copy(cluster: &TestCluster) -> ([Node; 3], Copy) {
    let (first, second, third) =
        tokio::join!(start(cluster, 0), start(cluster, 1), start(cluster, 2));
    first.cluster().lead(name(0)).await.expect("it leads");
    order(&first, "ann").await;
    third.shutdown().await;
    let disk = cluster.host(2).disk();
    let file = |path: PathBuf| Some((path.clone(), disk.contents(path).ok()?));
    let copy = disk.paths().into_iter().filter_map(file).collect();
    ([first, second, start(cluster, 2).await], copy)
}

async fn restore_third(cluster: &mut TestCluster, copy: &Copy) {
    cluster.wipe(2).await;
    let files = cluster.host(2).files();
    for (path, bytes) in copy {
        files.create_dir(path.parent().expect("a directory")).await.expect("created");
        files.open(path, Open::Create).and_then(|file| file.write_at(bytes, 0)).expect("written");
    }
}

#[test]
fn leader_replicates_lost_entries_again() {
    catga_testkit::run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 3);
        let ([leader, second, third], copy) = Box::pin(cluster_and_copy(&cluster)).await;
        second.shutdown().await;
        for _ in 0..3 {
            order(&leader, "ann").await;
        }
        third.shutdown().await;
        restore_third(&mut cluster, &copy).await;

        let third = start(&cluster, 2).await;
        order(&leader, "ann").await;
        assert_eq!(count(&third, "ann").await, 5);
        assert!(leader.failed().now_or_never().is_none());
    });
}

#[test]
fn node_stops_if_the_cluster_has_lost_what_it_applied() {
    lose_three_orders_and_start_their_leader(false, CatchUp::Entries);
}

#[test]
fn node_stops_after_a_crash_if_the_cluster_has_lost_what_it_committed() {
    lose_three_orders_and_start_their_leader(true, CatchUp::Entries);
}

#[test]
fn node_takes_no_snapshot_that_lacks_what_it_committed() {
    for crashes in [false, true] {
        lose_three_orders_and_start_their_leader(crashes, CatchUp::Snapshot);
    }
}

#[test]
fn node_that_only_lags_takes_a_snapshot_of_later_terms() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let (nodes, _) = Box::pin(cluster_and_copy(&cluster)).await;
        order(&nodes[0], "ann").await;
        cluster.kill(0).await;
        cluster.stop(&nodes[1..]).await;
        let (second, _third) = Box::pin(go_on_without_first(&cluster)).await;

        let first = start(&cluster, 0).await;
        order(&first, "ann").await;
        assert_eq!(count(&first, "bob").await, count(&second, "bob").await);
        assert!(first.failed().now_or_never().is_none());
    });
}

/// What the new leader offers the former one.
#[derive(Clone, Copy)]
enum CatchUp {
    Entries,
    Snapshot,
}

/// If the leader `crashes`, no checkpoint has the orders.
fn lose_three_orders_and_start_their_leader(crashes: bool, catch_up: CatchUp) {
    catga_testkit::run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 3);
        let ([first, second, third], copy) = Box::pin(cluster_and_copy(&cluster)).await;
        second.shutdown().await;
        for _ in 0..3 {
            order(&first, "ann").await;
        }
        if crashes {
            cluster.kill(0).await;
        }
        third.shutdown().await;
        if !crashes {
            first.shutdown().await;
        }
        restore_third(&mut cluster, &copy).await;
        let (second, _third) = match catch_up {
            CatchUp::Entries => tokio::join!(start(&cluster, 1), start(&cluster, 2)),
            CatchUp::Snapshot => Box::pin(go_on_without_first(&cluster)).await,
        };
        order(&second, "ann").await;

        for _ in 0..2 {
            let why = match cluster.try_start(0, shop()).await {
                Ok(node) => {
                    cluster.wait_until("it stops", || node.failed().now_or_never().is_some()).await;
                    node.failed().await.to_string()
                }
                Err(error) => error.to_string(),
            };
            assert!(why.contains("the cluster has lost committed entries"), "{why}");
            cluster.kill(0).await;
        }
    });
}
