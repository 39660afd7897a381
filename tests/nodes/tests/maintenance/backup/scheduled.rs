//! Backups that the leader makes by itself.

use std::sync::Arc;
use std::time::Duration;

use catga::Builder;
use catga::admin::{Backup, BackupError, Backups};
use catga::errors::StartError;
use catga::prelude::*;
use catga::tools::Which;
use catga_host::Host;
use catga_journal::{DirectoryObjects, Objects};
use catga_testkit::disk::{Call, Fault};
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, leader, name};

const EVERY: Duration = Duration::from_secs(10);

/// A store on the disk of the test, which outlives all machines.
struct Bucket(Arc<VirtualHost>, Backups);

impl Bucket {
    fn new(test: &Arc<VirtualHost>) -> Self {
        let objects = Arc::new(DirectoryObjects::new(test.files(), "/bucket"));
        Self(test.clone(), Backups::new("test://bucket").in_objects(objects))
    }

    fn shop(&self) -> Builder {
        shop().backup_every(EVERY, self.1.clone())
    }

    fn newest(&self) -> Backup {
        self.1.newest(&self.0.files()).expect("readable").expect("a backup")
    }

    /// Restores the newest backup on the second machine, and starts it with the same schedule.
    async fn start_restored(&self, cluster: &TestCluster) -> Node {
        let host: Arc<dyn Host> = cluster.host(1).clone();
        let stored = self.0.disk();
        let copy = DirectoryObjects::new(host.files(), "/copy");
        for path in stored.paths() {
            if let (Ok(name), Ok(bytes)) = (path.strip_prefix("/bucket"), stored.contents(&path)) {
                copy.put(&name.to_string_lossy(), bytes.into()).await.expect("copied");
            }
        }
        let restored = catga::tools::restore_on(&host, "/copy", Which::Latest, "/data", name(1));
        restored.await.expect("restored");
        cluster.start_alone(1, self.shop()).await.expect("it starts")
    }

    async fn pass(&self, intervals: u32) {
        self.0.advance(EVERY * intervals + Duration::from_secs(1)).await;
    }
}

fn failure(node: &Node) -> String {
    let findings = node.health().findings.into_iter();
    findings.filter(|it| it.code == "backups-failing").map(|it| it.message).collect()
}

fn seconds(node: &Node, gauge: &str) -> u64 {
    let (text, name) = (node.metrics_text(), format!("catga_{gauge}_timestamp_seconds "));
    text.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).expect(gauge)
}

#[test]
fn a_new_leader_keeps_the_rhythm_and_an_idle_one_makes_no_backups() {
    run(1, async |test| {
        let (cluster, bucket) = (TestCluster::on_raft(&test, 1, 3), Bucket::new(&test));
        let nodes = cluster.start_all(|_| bucket.shop()).await;
        // The second backup has the starts of all nodes, so the shutdown needs no last one.
        bucket.pass(1).await;
        let (first, former) = (bucket.newest(), leader(&nodes));
        assert_eq!((first.number, first.node.as_str()), (2, &*name(former)));
        nodes[former].shutdown().await;
        let others = [1, 2].map(|it| nodes[(former + it) % 3].clone());
        order(&others[0], "alice").await;
        bucket.pass(0).await;
        assert_eq!(bucket.newest(), first);

        bucket.pass(1).await;
        let (second, node) = (bucket.newest(), &others[leader(&others)]);
        assert_eq!((second.number, second.position), (3, node.position()));
        assert_eq!((second.at.as_millis() - first.at.as_millis() + 500) / 1000, EVERY.as_secs());
        bucket.pass(6).await;
        assert_eq!(bucket.newest(), second);
        let made = second.at.as_millis() / 1000;
        assert_eq!(others.each_ref().map(|it| seconds(it, "last_backup")), [made; 2]);
        assert!(seconds(node, "backup_current") >= made + 5 * EVERY.as_secs());
    });
}

#[test]
fn a_failing_bucket_is_a_finding_until_it_works() {
    run(1, async |test| {
        let (cluster, bucket) = (TestCluster::on_raft(&test, 1, 1), Bucket::new(&test));
        test.disk().fail(Fault::of(Call::Write).every().os_error(13));
        let node = cluster.start_alone(0, bucket.shop()).await.expect("it starts");
        order(&node, "alice").await;
        bucket.pass(1).await;
        let why = failure(&node);
        assert!(why.contains("test://bucket") && why.contains("os error 13"), "{why}");
        test.disk().heal();
        bucket.pass(1).await;
        assert_eq!((&*failure(&node), bucket.newest().position), ("", node.position()));
    });
}

#[test]
fn a_hanging_bucket_is_a_finding_and_delays_nothing() {
    run(1, async |test| {
        let (cluster, bucket) = (TestCluster::on_raft(&test, 1, 1), Bucket::new(&test));
        test.disk().set_sync_time(Duration::from_hours(1)..=Duration::from_hours(1));
        let began = test.now();
        let node = cluster.start_alone(0, bucket.shop()).await.expect("it starts");
        bucket.pass(61).await;
        assert!(failure(&node).contains("has not ended"), "{}", failure(&node));
        order(&node, "alice").await;
        assert!(node.shutdown().await);
        assert!(test.now() - began < EVERY * 61 + Duration::from_secs(3));
    });
}

#[test]
fn a_rehearsal_stops_no_backups_of_production() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2);
        let bucket = Bucket::new(&test);
        let production = cluster.start_alone(0, bucket.shop()).await.expect("it starts");
        order(&production, "alice").await;
        bucket.pass(1).await;
        let trial = bucket.start_restored(&cluster).await;
        bucket.pass(1).await;
        let advice = failure(&trial);
        assert!(advice.contains("run `resume`"), "{advice}");
        trial.backup(bucket.1.clone()).await.expect("a backup");
        trial.shutdown().await;

        // Production is idle, and yet leaves no doubt that it has not been replaced.
        bucket.pass(2).await;
        assert_eq!(bucket.newest().position, production.position());
        let refusal = bucket.1.whole(&test.files(), Which::Latest).expect_err("two journals");
        assert!(matches!(refusal, BackupError::Ambiguous { .. }), "{refusal}");

        order(&production, "alice").await;
        bucket.pass(1).await;
        assert_eq!(bucket.newest().position, production.position());
        assert_eq!(failure(&production), "");
    });
}

#[test]
fn a_daily_schedule_answers_a_rehearsal_within_minutes() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2);
        let bucket = Bucket::new(&test);
        let daily = shop().backup_every(Duration::from_hours(24), bucket.1.clone());
        let production = cluster.start_alone(0, daily).await.expect("it starts");
        order(&production, "alice").await;
        production.backup(bucket.1.clone()).await.expect("a backup");
        let trial = bucket.start_restored(&cluster).await;
        trial.backup(bucket.1.clone()).await.expect("a backup");
        trial.shutdown().await;

        test.advance(Duration::from_secs(61)).await;
        assert_eq!(bucket.newest().position, production.position());
    });
}

#[test]
fn a_restored_journal_removes_former_backups_only_after_it_is_resumed() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2);
        let mut bucket = Bucket::new(&test);
        bucket.1 = bucket.1.clone().keep_for(Duration::from_hours(24));
        let lost = cluster.start_alone(0, bucket.shop()).await.expect("it starts");
        order(&lost, "alice").await;
        bucket.pass(1).await;
        let former = bucket.newest().number;
        lost.shutdown().await;
        let restored = bucket.start_restored(&cluster).await;
        restored.backup(bucket.1.clone()).await.expect("a backup");
        for is_resumed in [false, true] {
            if is_resumed {
                restored.resume_restored().await.expect("resumed");
            }
            for _ in 0..4 {
                cluster.host(1).step_wall(Duration::from_hours(10));
                order(&restored, "alice").await;
                bucket.pass(1).await;
            }
            let backups = bucket.1.list(&test.files()).expect("backups");
            assert_eq!(backups.contains_key(&former), !is_resumed);
        }
    });
}

async fn start_cutting(cluster: &TestCluster, bucket: &Bucket) -> Result<Node, StartError> {
    let servers = cluster.connect(0, &name(0)).cut_log().retained_bytes(1024);
    cluster.assign(0, bucket.shop()).servers(servers).data_dir("/data").start().await
}

#[test]
fn a_single_node_that_cuts_its_log_loses_nothing_with_its_disk() {
    run(1, async |test| {
        let (mut cluster, bucket) = (TestCluster::on_server(&test, 1, 1), Bucket::new(&test));
        let node = start_cutting(&cluster, &bucket).await.expect("it starts");
        for _ in 0..50 {
            order(&node, "alice").await;
        }
        bucket.pass(2).await;
        let first = cluster.server().ends().first;
        assert!(first > 30, "{first}");

        // Neither a checkpoint nor a backup elsewhere allows a cut.
        test.disk().fail(Fault::of(Call::Write).every());
        for _ in 0..50 {
            order(&node, "alice").await;
        }
        node.backup("/elsewhere").await.expect("a backup");
        bucket.pass(2).await;
        assert_eq!(cluster.server().ends().first, first);
        let before = node.position();
        cluster.wipe(0).await;
        test.disk().heal();
        assert!(bucket.newest().position.offset < before.offset);

        let disk = cluster.host(0).disk();
        disk.fail(Fault::of(Call::Write).every().on(|it| it.starts_with("/data/journal/index")));
        let why = start_cutting(&cluster, &bucket).await.expect_err("the copy fails").to_string();
        assert!(why.contains("cannot start from a backup"), "{why}");
        disk.heal();
        let node = start_cutting(&cluster, &bucket).await.expect("it starts");
        assert_eq!(node.position().incarnation, before.incarnation);
        order(&node, "alice").await;
        assert_eq!(count(&node, "alice").await, 101);
        // The cut follows the next backup, at the leader's next check of the log.
        bucket.pass(3).await;
        assert!(cluster.server().ends().first > first + 40);
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn backups_in_a_directory_allow_no_cut() {
    run(1, async |test| {
        let mut cluster = TestCluster::on_server(&test, 1, 1);
        let directory = Bucket(test.clone(), Backups::new("/backups"));
        cluster.host(0).files().create_dir("/backups".as_ref()).await.expect("created");
        let node = start_cutting(&cluster, &directory).await.expect("it starts");
        let first = cluster.server().ends().first;
        for _ in 0..50 {
            order(&node, "alice").await;
        }
        directory.pass(2).await;
        let newest = directory.1.newest(&cluster.host(0).files()).expect("readable");
        assert!(newest.expect("a backup").position.offset.0 >= 50);
        assert_eq!(cluster.server().ends().first, first);

        cluster.wipe(0).await;
        let node = start_cutting(&cluster, &directory).await.expect("it starts");
        assert_eq!(count(&node, "alice").await, 50);
    });
}
