//! Corrupt and lost tables of the index, on simulated machines.

use std::path::PathBuf;
use std::time::Duration;

use catga::DataDir;
use catga::prelude::*;
use catga_host::Host;
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, leader};

const ORDERS: usize = 300;

fn data() -> DataDir {
    let data = DataDir::new("/data").log_kept_bytes(0).segment_bytes(1 << 16);
    data.checkpoint_bytes(4096).history_segment_bytes(8192)
}

/// Starts a cluster, and places orders until the log has been trimmed.
async fn with_orders(cluster: &TestCluster) -> [Node; 3] {
    let nodes = cluster.start_all_with(|_| shop(), |config| config.data_dir(data())).await;
    for _ in 0..3 {
        for _ in 0..ORDERS / 3 {
            order(&nodes[0], "ann").await;
        }
        cluster.host(0).advance(Duration::from_secs(2)).await;
    }
    nodes
}

fn files(cluster: &TestCluster, number: usize, extension: &str) -> Vec<PathBuf> {
    let mut paths = cluster.host(number).disk().paths();
    paths.retain(|path| path.extension().is_some_and(|own| own == extension));
    paths
}

fn flip(cluster: &TestCluster, number: usize, path: &PathBuf) {
    let disk = cluster.host(number).disk();
    let length = disk.contents(path).expect("it is there").len() as u64;
    disk.flip_bit(path, length / 2).expect("it is there");
}

/// Flips a bit in each table, and returns the newest one.
fn corrupt_index(cluster: &TestCluster, number: usize) -> PathBuf {
    let mut tables = files(cluster, number, "index");
    tables.iter().for_each(|table| flip(cluster, number, table));
    tables.pop().expect("a table")
}

#[test]
fn scrub_finds_a_corrupt_table_and_the_index_is_rebuilt() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let start = || cluster.assign(0, shop()).data_dir(data()).start();
        let node = start().await.expect("it starts");
        for _ in 0..ORDERS {
            order(&node, "ann").await;
        }
        test.advance(Duration::from_secs(5)).await;
        let table = corrupt_index(&cluster, 0);
        test.advance(Duration::from_secs(120)).await;
        assert!(!files(&cluster, 0, "index").contains(&table));
        assert_eq!(node.health().degraded, [""; 0]);
        order(&node, "ann").await;
        cluster.power_cycle(0).await;
        assert_eq!(count(&start().await.expect("it restarts"), "ann").await as usize, ORDERS + 1);
    });
}

#[test]
fn backup_gets_past_a_corrupt_or_lost_table() {
    for is_lost in [false, true] {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            let nodes = with_orders(&cluster).await;
            // Afterwards no checkpoint is due.
            nodes[0].backup("/first").await.expect("a backup");
            let table = corrupt_index(&cluster, 0);
            if is_lost {
                cluster.host(0).files().remove(&table).expect("it is there");
            }
            nodes[0].backup("/second").await.expect("a backup of the rebuilt index");
            order(&nodes[0], "ann").await;
        });
    }
}

#[test]
fn node_joins_a_leader_with_a_corrupt_table() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = with_orders(&cluster).await;
        corrupt_index(&cluster, leader(&nodes));
        let joined = cluster.start_with(3, shop(), cluster.config(3).data_dir(data())).await;
        assert_eq!(count(&joined.expect("it joins"), "ann").await as usize, ORDERS);
    });
}

#[test]
fn node_starts_with_a_lost_index_beside_corrupt_segments() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = with_orders(&cluster).await;
        nodes[2].shutdown().await;
        cluster.power_cycle(2).await;
        for table in files(&cluster, 2, "index") {
            cluster.host(2).files().remove(&table).expect("it is there");
        }
        files(&cluster, 2, "history").iter().for_each(|segment| flip(&cluster, 2, segment));
        let node = cluster.start_with(2, shop(), cluster.config(2).data_dir(data())).await;
        let node = node.expect("it fetches the segments, and then rebuilds the index");
        order(&node, "ann").await;
        assert_eq!(count(&node, "ann").await as usize, ORDERS + 1);
    });
}

#[test]
fn start_that_fails_at_a_corrupt_table_says_to_start_again() {
    for is_clean in [false, true] {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 1);
            let node = cluster.start_alone(0, shop()).await.expect("it starts");
            order(&node, "ann").await;
            node.backup("/backups").await.expect("a checkpoint");
            order(&node, "ann").await;
            if is_clean {
                node.shutdown().await;
            }
            cluster.power_cycle(0).await;
            for table in files(&cluster, 0, "index") {
                // In the first block, which is not read when the table is opened.
                cluster.host(0).disk().flip_bit(table, 128).expect("it is there");
            }
            let error = cluster.start_alone(0, shop()).await.expect_err("it needs the block");
            assert!(error.to_string().contains("start it again"), "{error}");
            cluster.kill(0).await;
            let node = cluster.start_alone(0, shop()).await.expect("it rebuilds the index");
            assert_eq!(count(&node, "ann").await, 2);
        });
    }
}
