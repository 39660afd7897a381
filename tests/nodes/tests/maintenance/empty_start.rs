//! Nodes without data that start beside the backups of their schedule.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::Builder;
use catga::admin::Backups;
use catga::prelude::*;
use catga::status::NodeName;
use catga::tools::Which;
use catga_host::{Host, timeout};
use catga_journal::{DirectoryObjects, Objects};
use catga_raft::{DataDirError, RestoreError};
use catga_testkit::disk::{Call, Fault};
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{CreateOrder, Order, count, shop};
use catga_tests::{TestCluster, name};
use futures_util::future::{join, join_all, select, select_all};

const EVERY: Duration = Duration::from_secs(2);

/// Several times as long as a start, and longer than the `bootstrap_timeout` of the members that wait.
const PATIENCE: Duration = Duration::from_secs(8);

/// A store on the disk of the test, which outlives all machines.
struct Bucket {
    test: Arc<VirtualHost>,
    backups: Backups,
}

impl Bucket {
    fn at(test: &Arc<VirtualHost>, prefix: &str) -> Self {
        let objects = Arc::new(DirectoryObjects::new(test.files(), prefix));
        Self { test: test.clone(), backups: Backups::new(prefix).in_objects(objects) }
    }

    fn shop(&self) -> Builder {
        shop().backup_every(EVERY, self.backups.clone())
    }

    /// Places an order at `node`, and waits until a scheduled backup has it.
    async fn back_up_an_order(&self, node: &Node) -> Order {
        let placed = keyed_order(node).await;
        self.test.advance(EVERY * 2).await;
        let newest = self.backups.newest(&self.test.files()).expect("readable");
        assert!(newest.is_some(), "no backup was made");
        placed
    }

    /// Runs a single node until it has a backup, and then replaces its disk.
    async fn outlive_a_node(&self, cluster: &mut TestCluster) -> Order {
        let lost = cluster.start_alone(0, self.shop()).await.expect("it starts");
        let placed = self.back_up_an_order(&lost).await;
        cluster.wipe(0).await;
        placed
    }

    fn go_down(&self) {
        self.test.disk().fail(Fault::of(Call::List).every().os_error(13));
    }

    /// Restores the newest backup into the data directory of the first node.
    async fn restore(&self, cluster: &TestCluster) -> Result<(), RestoreError> {
        let host: Arc<dyn Host> = cluster.host(0).clone();
        let whole = self.backups.whole(&host.files(), Which::Latest)?;
        let node = NodeName::new(name(0));
        catga_raft::restore(&host, &whole, Path::new("/data"), &node).await.map(drop)
    }
}

async fn keyed_order(node: &Node) -> Order {
    node.send(CreateOrder::for_customer("alice")).key("first").await.expect("it is placed")
}

/// Fails if `start` ends, with a node or with an error.
async fn assert_waits(test: &VirtualHost, start: impl Future) {
    assert!(timeout(test, PATIENCE, start).await.is_err(), "the start has ended");
}

#[test]
fn a_cluster_without_disks_waits_for_a_restore_into_one_of_its_directories() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 3);
        let bucket = Bucket::at(&test, "/bucket");
        let lost = cluster.start_all(|_| bucket.shop()).await;
        let placed = bucket.back_up_an_order(&lost[0]).await;
        for number in 0..3 {
            cluster.wipe(number).await;
        }
        let start = |number| {
            let config = cluster.config(number).bootstrap_timeout(PATIENCE / 2);
            cluster.start_with(number, bucket.shop(), config)
        };
        assert_waits(&test, select_all((0..3).map(start))).await;
        for number in 0..3 {
            cluster.kill(number).await;
        }

        // The supervisor starts them again, and the operator stops only the first one.
        let start = |number| cluster.try_start(number, bucket.shop());
        let mut others = Box::pin(join_all([start(1), start(2)]));
        assert_waits(&test, select(start(0), &mut others)).await;
        cluster.kill(0).await;
        bucket.restore(&cluster).await.expect("the directory counts as empty");
        bucket.go_down();
        let (restored, others) = join(start(0), others).await;
        let _restored = restored.expect("a restored node starts");
        for node in others {
            let node = node.expect("an empty node joins");
            assert_eq!(keyed_order(&node).await, placed);
            assert_eq!(count(&node, "alice").await, 1);
        }
    });
}

#[test]
fn a_single_node_without_its_disk_waits_for_a_restore() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 1);
        let bucket = Bucket::at(&test, "/bucket");
        let placed = bucket.outlive_a_node(&mut cluster).await;
        assert_waits(&test, cluster.start_alone(0, bucket.shop())).await;
        let mut again = cluster.start_alone(0, bucket.shop());
        assert_waits(&test, &mut again).await;

        let refused = bucket.restore(&cluster).await.expect_err("the node still runs");
        assert!(
            matches!(refused, RestoreError::Directory(DataDirError::InUse { .. })),
            "{refused}"
        );
        drop(again);
        bucket.restore(&cluster).await.expect("the directory counts as empty");
        bucket.go_down();
        let node = cluster.start_alone(0, bucket.shop()).await.expect("a restored node starts");
        assert_eq!(count(&node, "alice").await, 1);
        assert_eq!(keyed_order(&node).await, placed);
    });
}

#[test]
fn restarts_and_joins_need_no_bucket() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 3);
        let bucket = Bucket::at(&test, "/bucket");
        let first = cluster.start_all(|_| bucket.shop()).await;
        bucket.back_up_an_order(&first[0]).await;
        cluster.stop(&first).await;
        for number in 0..3 {
            cluster.power_cycle(number).await;
        }
        bucket.go_down();
        let restarted = cluster.start_all(|_| bucket.shop()).await;
        // It has the lowest name, so it would found a new cluster.
        cluster.wipe(0).await;
        keyed_order(&restarted[1]).await;
        restarted[1].cluster().remove(name(0)).await.expect("it is removed");
        let replaced = cluster.start(0, bucket.shop()).await;
        assert_eq!(count(&replaced, "alice").await, 1);
    });
}

#[test]
fn a_first_start_waits_until_the_bucket_answers() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let bucket = Bucket::at(&test, "/bucket");
        let other = Bucket::at(&test, "/other");
        bucket.go_down();
        let mut starts: Vec<_> =
            (0..3).map(|number| cluster.try_start(number, bucket.shop())).collect();
        starts.push(cluster.start_alone(3, other.shop()));
        assert_waits(&test, select_all(&mut starts)).await;
        test.disk().heal();
        for node in join_all(starts).await {
            keyed_order(&node.expect("it starts")).await;
        }
    });
}

#[test]
fn the_option_founds_anyway_only_once() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 3);
        let bucket = Bucket::at(&test, "/bucket");
        bucket.outlive_a_node(&mut cluster).await;
        let nodes = cluster.start_all(|_| bucket.shop().found_anyway()).await;
        assert_eq!(count(&nodes[0], "alice").await, 0);
        for number in 0..3 {
            cluster.wipe(number).await;
        }
        assert_waits(&test, cluster.start_alone(0, bucket.shop().found_anyway())).await;
        assert_waits(&test, cluster.start_alone(0, bucket.shop())).await;
        cluster.start_alone(0, bucket.shop().found_anyway()).await.expect("it counts again");
    });
}

#[test]
fn the_backups_of_a_shard_below_the_prefix_do_not_count() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 1);
        Bucket::at(&test, "/bucket/accounts-2").outlive_a_node(&mut cluster).await;
        let start = cluster.start_alone(0, Bucket::at(&test, "/bucket").shop());
        timeout(&*test, PATIENCE, start).await.expect("it does not wait").expect("it starts");
    });
}

#[test]
fn a_corrupt_backup_counts() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let objects = DirectoryObjects::new(test.files(), "/bucket");
        objects.put("00000001.backup", vec![7_u8; 100].into()).await.expect("written");
        assert_waits(&test, cluster.start_alone(0, Bucket::at(&test, "/bucket").shop())).await;
    });
}
