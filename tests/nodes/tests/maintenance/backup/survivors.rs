//! Backups of the directories of stopped nodes, after the other members are lost.

use std::path::PathBuf;

use catga::tools::{StoppedBackup, back_up_stopped_on};
use catga_tests::leader;

use super::*;

/// The directory of each node of a [`TestCluster`].
const DATA: &str = "/data";

async fn back_up(
    host: &Arc<VirtualHost>,
    dir: &str,
    into: impl Into<Backups>,
) -> Result<StoppedBackup, catga::Fault> {
    let host: Arc<dyn Host> = host.clone();
    back_up_stopped_on(&host, dir, into).await
}

/// Places an order under each of the `keys`, and returns the answers.
async fn place(node: &Node, keys: std::ops::Range<u32>) -> Vec<Order> {
    let mut orders = Vec::new();
    for key in keys {
        let key = format!("key-{key}");
        let sent = node.send(CreateOrder::for_customer("alice")).key(&*key).await;
        orders.push(sent.expect("it is placed"));
    }
    orders
}

fn paths_in(host: &VirtualHost, dir: &str) -> Vec<PathBuf> {
    let mut paths = host.disk().paths();
    paths.retain(|path| path.starts_with(dir));
    paths
}

/// The name of each file in `dir`, and a hash of its bytes.
fn hashes_in(host: &VirtualHost, dir: &str) -> Vec<(PathBuf, u64)> {
    let hashed = |path: PathBuf| {
        let hash = catga_vocabulary::payload_hash(&host.disk().contents(&path).expect("a file"));
        (path, hash)
    };
    paths_in(host, dir).into_iter().map(hashed).collect()
}

/// Copies the files of the directory `dir` on the machine `from` into the directory `into` on the machine `to`.
async fn copy(from: &VirtualHost, dir: &str, to: &VirtualHost, into: &str) {
    let files = to.files();
    for path in paths_in(from, dir) {
        let target = Path::new(into).join(path.strip_prefix(dir).expect("it is within"));
        files.create_dir(target.parent().expect("a parent")).await.expect("made");
        let _ = files.remove(&target);
        let bytes = from.disk().contents(&path).expect("a file");
        files.open(&target, Open::Create).expect("new").write_at(&bytes, 0).expect("written");
    }
}

#[test]
fn backup_of_the_only_survivor_has_every_acknowledged_order_and_key() {
    // The power fails right after an answer, or while the survivor writes a further order.
    for cut_after_ms in 0..by_tier(3, 8) {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            let nodes = cluster.start_all(|_| shop()).await;
            let leader = leader(&nodes);
            let survivor = (leader + 1) % 3;
            let host = cluster.host(survivor);
            let mut placed = place(&nodes[leader], 0..5).await;
            nodes[survivor].backup(BACKUPS).await.expect("a backup");
            // Each further answer needs the disk of the survivor.
            cluster.power_cut((leader + 2) % 3).await;
            placed.extend(place(&nodes[leader], 5..12).await);
            let in_use = back_up(host, DATA, BACKUPS).await.expect_err("the node runs");
            assert!(in_use.message().contains("is in use"), "{in_use}");
            let unanswered = order(&nodes[leader], "bob");
            let _ = tokio::time::timeout(ms(cut_after_ms), unanswered).await;
            cluster.power_cycle(survivor).await;
            cluster.power_cut(leader).await;

            let before = hashes_in(host, DATA);
            let made = back_up(host, DATA, BACKUPS).await.expect("a backup");
            assert_eq!(hashes_in(host, DATA), before);
            assert!(made.is_added && made.ahead.is_none(), "{made:?}");
            assert_eq!((made.backup.number, &*made.backup.cluster), (2, "test"));
            assert_eq!(made.node.as_str(), name(survivor));
            restore(&cluster, survivor).await.expect("restored");
            let node = start_restored(host).await;
            assert_eq!(count(&node, "alice").await, 12);
            assert_eq!(place(&node, 0..12).await, placed, "each key gets its first answer");
        });
    }
}

#[test]
fn survivor_that_lags_hides_and_removes_no_backup_that_is_ahead() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let leader = leader(&nodes);
        let lagging = (leader + 1) % 3;
        place(&nodes[lagging], 0..3).await;
        cluster.kill(lagging).await;
        place(&nodes[leader], 3..6).await;
        cluster.kill(leader).await;
        let host = cluster.host(leader);
        copy(cluster.host(lagging), DATA, host, "/lagging").await;

        let first = back_up(host, "/lagging", BACKUPS).await.expect("a backup");
        let best = back_up(host, DATA, BACKUPS).await.expect("a backup");
        assert!(first.is_added && best.is_added && first.last_entry < best.last_entry);
        let before = hashes_in(host, BACKUPS);
        let again = back_up(host, "/lagging", Backups::new(BACKUPS).keep(1)).await;
        let again = again.expect("it names the better backup");
        assert_eq!((again.is_added, again.ahead), (false, Some(2)));
        assert_eq!((again.backup.number, again.last_entry), (2, first.last_entry));
        assert_eq!(hashes_in(host, BACKUPS), before);
        restore(&cluster, leader).await.expect("restored");
        assert_eq!(count(&start_restored(host).await, "alice").await, 6);
    });
}

#[test]
fn survivor_that_has_installed_half_of_a_snapshot_gives_its_newer_checkpoint() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let leader = leader(&nodes);
        let survivor = (leader + 1) % 3;
        place(&nodes[survivor], 0..3).await;
        // A follower may apply an entry before its own disk has it.
        test.advance(ms(50)).await;
        cluster.kill(survivor).await;
        place(&nodes[leader], 3..6).await;
        nodes[leader].backup(BACKUPS).await.expect("it writes a checkpoint");
        let host = cluster.host(survivor);
        cluster.kill(leader).await;

        // The files have arrived, but the checkpoint is not written yet.
        for part in ["/data/journal/history", "/data/journal/index"] {
            copy(cluster.host(leader), part, host, part).await;
        }
        let early = back_up(host, DATA, BACKUPS).await.expect("a backup");
        // The checkpoint is written, but the log is still the former one.
        copy(cluster.host(leader), "/data/journal", host, "/data/journal").await;
        let late = back_up(host, DATA, BACKUPS).await.expect("a backup");

        let any_host: Arc<dyn Host> = host.clone();
        for (made, dir, orders) in [(early, "/early", 3), (late, "/late", 6)] {
            let which = Which::Number(made.backup.number);
            restore_on(&any_host, BACKUPS, which, dir, "node1").await.expect("restored");
            let node = shop().name("node1").host(host.clone()).data_dir(dir).start().await;
            assert_eq!(count(&node.expect("it starts"), "alice").await, orders);
        }
    });
}

#[test]
fn single_node_is_backed_up_unless_its_log_or_the_checkpoint_before_that_is_lost() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let host = cluster.host(0);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        place(&node, 0..3).await;
        cluster.power_cycle(0).await;
        back_up(host, DATA, BACKUPS).await.expect("a backup");
        // The log of a restored node begins after its checkpoint.
        restore(&cluster, 0).await.expect("restored");
        let node = start_restored(host).await;
        assert_eq!(count(&node, "alice").await, 3);
        order(&node, "alice").await;
        cluster.power_cycle(0).await;

        for (dir, lost, why) in [(DATA, "log", "is missing"), (RESTORED, "checkpoint", "reaches")] {
            for path in paths_in(host, dir) {
                if path.extension().is_some_and(|extension| extension == lost) {
                    host.files().remove(&path).expect("removed");
                }
            }
            let refused = back_up(host, dir, "/second").await.expect_err("orders are missing");
            assert!(refused.message().contains(why), "{refused}");
        }
    });
}

#[test]
fn node_that_has_continued_an_older_copy_names_the_backup_with_the_other_orders() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2);
        let host = cluster.host(0);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        place(&node, 0..1).await;
        node.shutdown().await;
        copy(host, DATA, host, "/snapshot").await;
        let node = shop().name(name(0)).host(host.clone()).data_dir(DATA).start().await;
        let node = node.expect("it starts");
        place(&node, 1..3).await;
        node.backup(BACKUPS).await.expect("a backup");
        node.shutdown().await;
        assert_eq!(back_up(host, DATA, BACKUPS).await.expect("a backup").diverging, None);

        let node = shop().name(name(0)).host(host.clone()).data_dir("/snapshot").start().await;
        let node = node.expect("it starts");
        place(&node, 3..12).await;
        node.shutdown().await;
        let made = back_up(host, "/snapshot", BACKUPS).await.expect("a backup");
        assert_eq!((made.backup.number, made.diverging), (3, Some(2)));
    });
}
