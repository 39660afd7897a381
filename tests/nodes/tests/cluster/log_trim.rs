//! The size of the log across restarts, and the entries that a trim must leave.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use catga::DataDir;
use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_tests::TestCluster;
use catga_tests::shop::{count, order, shop};

const SEGMENT: usize = 4096;
const CHECKPOINT: usize = 2 * SEGMENT;
const KEPT: usize = 4 * SEGMENT;

/// The most segments of a trimmed log. Each is at least half full.
const SEGMENTS_MAX: usize = 2 * (KEPT + CHECKPOINT) / SEGMENT + 4;

/// One run applies far fewer bytes than a checkpoint needs.
const ORDERS_PER_RUN: usize = 10;
const RUNS: usize = 80;

fn data(kept: usize) -> DataDir {
    let data = DataDir::new("/data").segment_bytes(SEGMENT as u64).log_kept_bytes(kept);
    data.checkpoint_bytes(CHECKPOINT).checkpoint_interval(Duration::ZERO)
}

/// The files of a machine with this extension, oldest first.
fn files(cluster: &TestCluster, number: usize, extension: &str) -> Vec<PathBuf> {
    let mut paths = cluster.host(number).disk().paths();
    paths.retain(|path| path.starts_with("/data"));
    paths.retain(|path| path.extension().is_some_and(|own| own == extension));
    paths.sort();
    paths
}

async fn start_alone(cluster: &TestCluster, kept: usize) -> Node {
    cluster.assign(0, shop()).data_dir(data(kept)).start().await.expect("it starts")
}

async fn run(cluster: &TestCluster, node: &Node) {
    for _ in 0..ORDERS_PER_RUN {
        order(node, "ann").await;
    }
    cluster.host(0).advance(Duration::from_millis(100)).await;
}

fn assert_trimmed_to_kept_bytes(cluster: &TestCluster, number: usize) {
    let segments = files(cluster, number, "log").len();
    assert!(
        (KEPT / SEGMENT + 1..=SEGMENTS_MAX).contains(&segments),
        "node {number}: {segments} segments"
    );
}

fn corrupt_newest_checkpoint(cluster: &TestCluster) {
    let newest = files(cluster, 0, "checkpoint").pop().expect("a checkpoint");
    let disk = cluster.host(0).disk();
    let length = disk.contents(&newest).expect("it is there").len() as u64;
    disk.flip_bit(&newest, length / 2).expect("it is there");
}

/// Each run keeps no extra entries, and ends with a checkpoint.
async fn run_and_stop(cluster: &TestCluster, runs: usize) {
    for _ in 0..runs {
        let node = start_alone(cluster, 0).await;
        run(cluster, &node).await;
        node.shutdown().await;
    }
}

async fn assert_fifth_run_survives_a_corrupt_checkpoint(cluster: &TestCluster) {
    run(cluster, &start_alone(cluster, 0).await).await;
    cluster.power_cycle(0).await;
    corrupt_newest_checkpoint(cluster);
    assert_eq!(count(&start_alone(cluster, 0).await, "ann").await, 5 * ORDERS_PER_RUN);
}

#[test]
fn single_node_that_restarts_often_trims_its_log() {
    let runs = by_tier(40, RUNS);
    for is_clean in [true, false] {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 1);
            let mut written = BTreeSet::new();
            for _ in 0..runs {
                let node = start_alone(&cluster, KEPT).await;
                run(&cluster, &node).await;
                if is_clean {
                    node.shutdown().await;
                }
                cluster.power_cycle(0).await;
                written.extend(files(&cluster, 0, "log"));
            }
            assert!(written.len() > SEGMENTS_MAX, "{} segments need no trim", written.len());
            assert_trimmed_to_kept_bytes(&cluster, 0);
            let node = start_alone(&cluster, KEPT).await;
            assert_eq!(count(&node, "ann").await, runs * ORDERS_PER_RUN);
        });
    }
}

#[test]
fn cluster_that_restarts_often_trims_its_logs() {
    // A single node has both kinds of stop in each tier.
    for is_clean in by_tier(vec![false], vec![true, false]) {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            let start = || cluster.start_all_with(|_| shop(), |config| config.data_dir(data(KEPT)));
            for _ in 0..RUNS {
                let nodes = start().await;
                run(&cluster, &nodes[0]).await;
                for (number, node) in nodes.iter().enumerate() {
                    if is_clean {
                        node.shutdown().await;
                    }
                    cluster.power_cycle(number).await;
                }
            }
            (0..3).for_each(|number| assert_trimmed_to_kept_bytes(&cluster, number));
            assert_eq!(count(&start().await[0], "ann").await, RUNS * ORDERS_PER_RUN);
        });
    }
}

#[test]
fn trim_at_the_start_leaves_the_entries_after_the_older_checkpoint() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        run_and_stop(&cluster, 4).await;
        assert_fifth_run_survives_a_corrupt_checkpoint(&cluster).await;
    });
}

/// A crash may come between a checkpoint and its snapshot. A start from that checkpoint reads the log from the
/// snapshot before.
#[test]
fn trim_leaves_the_entries_before_a_checkpoint_without_a_snapshot() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        run_and_stop(&cluster, 3).await;
        let unsaved = files(&cluster, 0, "snapshot").pop().expect("a snapshot");
        cluster.host(0).files().remove(&unsaved).expect("it is there");
        run_and_stop(&cluster, 1).await;
        assert_fifth_run_survives_a_corrupt_checkpoint(&cluster).await;
    });
}

#[test]
fn node_falls_back_on_the_same_checkpoint_twice() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        for number in 0..5 {
            if number >= 3 {
                corrupt_newest_checkpoint(&cluster);
            }
            let data = data(0).checkpoint_bytes(1 << 20);
            let node = cluster.assign(0, shop()).data_dir(data).start().await.expect("it starts");
            assert_eq!(count(&node, "ann").await, number * ORDERS_PER_RUN);
            run(&cluster, &node).await;
            node.shutdown().await;
        }
    });
}
