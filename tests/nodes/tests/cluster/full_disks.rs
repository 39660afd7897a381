//! Full disks in a cluster on simulated machines.

use std::time::Duration;

use catga::errors::Outcome;
use catga::prelude::*;
use catga::{DataDir, FaultCode};
use catga_fuzz::by_tier;
use catga_testkit::disk::{Call, Fault};
use catga_tests::shop::{CreateOrder, count, order, shop};
use catga_tests::{TestCluster, leader, name};
use futures_util::FutureExt;

const DATA: &str = "/data";

/// Starts three nodes with small log segments.
async fn started(cluster: &TestCluster) -> [Node; 3] {
    let small = || DataDir::new(DATA).segment_bytes(8192).checkpoint_bytes(16 << 10);
    cluster.start_all_with(|_| shop(), |config| config.data_dir(small())).await
}

fn fill(cluster: &TestCluster, number: usize) {
    let disk = cluster.host(number).disk();
    disk.set_capacity(disk.used_bytes());
}

fn free(cluster: &TestCluster, number: usize) {
    cluster.host(number).disk().set_capacity(1 << 30);
}

fn expect_running(nodes: &[Node]) {
    for node in nodes {
        let failed = node.failed().now_or_never();
        assert!(failed.is_none(), "{} ended: {}", node.name(), failed.expect("it did"));
    }
}

fn roles(nodes: &[Node]) -> (usize, [usize; 2]) {
    let leader = leader(nodes);
    (leader, [(leader + 1) % 3, (leader + 2) % 3])
}

#[test]
fn low_disk_space_is_reported_before_the_disk_is_full() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let node = started(&cluster).await.into_iter().next().expect("there are three");
        let disk = cluster.host(0).disk();
        let warning = || node.health().degraded.into_iter().find(|why| why.contains("disk space"));
        assert_eq!(warning(), None);

        disk.set_capacity(disk.used_bytes() + (200 << 20));
        assert!(warning().is_some_and(|why| why.contains("200 MiB are left at /data")));
        assert!(node.metrics_text().contains("catga_disk_free_bytes 209715200\n"));
        assert!(node.health().ready);

        free(&cluster, 0);
        assert_eq!(warning(), None);
    });
}

#[test]
fn slow_syncs_are_counted_by_their_duration() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        let (leader, [slow, _]) = roles(&nodes);
        let has_none = |node: usize, at_least: &str| {
            let line = format!("catga_disk_slow_syncs_total{{at_least=\"{at_least}\"}} 0\n");
            nodes[node].metrics_text().contains(&line)
        };
        assert!(has_none(slow, "100ms"));
        let time = Duration::from_millis(150);
        cluster.host(slow).disk().set_sync_time(time..=time);
        order(&nodes[leader], "alice").await;
        test.advance(3 * time).await;
        assert!(!has_none(slow, "10ms") && !has_none(slow, "100ms") && has_none(slow, "1s"));
        assert!(has_none(leader, "100ms"));
    });
}

#[test]
fn follower_with_a_full_disk_catches_up_later() {
    for seed in 1..=by_tier(1, 3) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = started(&cluster).await;
            let (leader, [full, _]) = roles(&nodes);
            fill(&cluster, full);
            for _ in 0..200 {
                order(&nodes[leader], "alice").await;
            }
            expect_running(&nodes);
            let health = nodes[full].health();
            assert!(health.degraded.iter().any(|why| why.contains("no room")), "{health:?}");
            let led = nodes[leader].cluster().lead(name(full)).await;
            let why = led.expect_err("it would not keep the leadership").to_string();
            assert!(why.contains("is full") && nodes[leader].cluster().status().is_leader, "{why}");
            free(&cluster, full);
            assert_eq!(count(&nodes[full], "alice").await, 200);
            // It is needed for a quorum now.
            cluster.power_cut((full + 1) % 3).await;
            order(&nodes[full], "alice").await;
            assert_eq!(count(&nodes[full], "alice").await, 201);
        });
    }
}

#[test]
fn full_disks_of_a_majority_reject_commands() {
    for seed in 1..=3 {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = started(&cluster).await;
            let (leader, followers) = roles(&nodes);
            order(&nodes[leader], "alice").await;
            followers.into_iter().for_each(|full| fill(&cluster, full));
            let (mut placed, mut unknown) = (1, 0);
            let refused = loop {
                match nodes[leader].send(CreateOrder::for_customer("alice")).await {
                    Ok(_) => placed += 1,
                    Err(failure) => match failure.fault().expect("a fault").clone() {
                        fault if fault.outcome() == Outcome::Unknown => unknown += 1,
                        fault => break fault,
                    },
                }
                assert!(placed + unknown < 300, "full disks take no more than what was reserved");
            };
            assert_eq!(refused.code(), FaultCode::StorageFull, "{refused}");
            assert_eq!(refused.outcome(), Outcome::NotExecuted);
            assert!(refused.to_string().contains("a majority of the nodes"), "{refused}");
            // Commands in flight at the first rejection may have an unknown outcome.
            assert!(unknown <= 2, "{unknown} orders of unknown outcome");
            expect_running(&nodes);
            let health = nodes[leader].health();
            assert!(health.ready && health.degraded[0].contains("a majority"), "{health:?}");
            free(&cluster, followers[0]);
            cluster
                .wait_until("commands are taken", || nodes[leader].health().degraded.is_empty())
                .await;
            for _ in 0..20 {
                order(&nodes[leader], "alice").await;
            }
            free(&cluster, followers[1]);
            expect_running(&nodes);
            let all = count(&nodes[leader], "alice").await;
            assert!((placed + 20..=placed + 20 + unknown).contains(&all), "{all} orders");
            for node in &nodes {
                assert_eq!(count(node, "alice").await, all);
            }
        });
    }
}

#[test]
fn leader_with_a_full_disk_transfers_leadership() {
    for seed in 1..=3 {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = started(&cluster).await;
            let (leader, [other, _]) = roles(&nodes);
            fill(&cluster, leader);
            let mut placed = 0;
            while nodes[other].send(CreateOrder::for_customer("alice")).await.is_ok() {
                placed += 1;
            }
            cluster
                .wait_until("another leads", || !nodes[leader].cluster().status().is_leader)
                .await;
            for node in &nodes {
                order(node, "alice").await;
            }
            expect_running(&nodes);
            assert_eq!(count(&nodes[other], "alice").await, placed + 3);
            free(&cluster, leader);
            assert_eq!(count(&nodes[leader], "alice").await, placed + 3);
        });
    }
}

#[test]
fn leadership_is_stable_if_all_disks_are_full() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        (0..3).for_each(|number| fill(&cluster, number));
        while nodes[0].send(CreateOrder::for_customer("alice")).await.is_ok() {}
        tokio::time::sleep(Duration::from_secs(10)).await;
        let term = nodes[0].cluster().status().term;
        tokio::time::sleep(Duration::from_secs(by_tier(20, 60))).await;
        assert_eq!(nodes[0].cluster().status().term, term);
        expect_running(&nodes);
        (0..3).for_each(|number| free(&cluster, number));
        let has_room = || nodes.iter().all(|node| node.health().degraded.is_empty());
        cluster.wait_until("there is room", has_room).await;
        order(&nodes[1], "alice").await;
    });
}

#[test]
fn node_with_a_full_disk_shuts_down() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        let (leader, [full, _]) = roles(&nodes);
        fill(&cluster, full);
        for _ in 0..100 {
            order(&nodes[leader], "alice").await;
        }

        let ended = tokio::time::timeout(Duration::from_secs(20), nodes[full].shutdown()).await;
        ended.expect("it does not wait for room");
    });
}

#[test]
fn node_starts_read_only_on_a_full_disk() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        order(&node, "alice").await;
        cluster.power_cut(0).await;
        // Another process uses the space of the next segment.
        let disk = cluster.host(0).disk();
        disk.set_capacity(disk.used_bytes() - (1 << 20));
        let node = cluster.start_alone(0, shop()).await.expect("it starts to be read");
        assert_eq!(count(&node, "alice").await, 1);
        let refused = node.send(CreateOrder::for_customer("alice")).await.expect_err("no room");
        let refused = refused.fault().expect("a fault").clone();
        assert_eq!(refused.code(), FaultCode::StorageFull, "{refused}");
        assert_eq!(refused.outcome(), Outcome::NotExecuted);
        free(&cluster, 0);
        cluster.wait_until("it has room", || node.health().degraded.is_empty()).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        order(&node, "alice").await;
        assert_eq!(count(&node, "alice").await, 2);
    });
}

/// `EMFILE` and `ENFILE`: the limits of a process and of the system.
#[test]
fn node_survives_too_many_open_files() {
    for code in [24, 23] {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 3);
            let nodes = started(&cluster).await;
            for _ in 0..50 {
                order(&nodes[0], "alice").await;
            }
            for number in 0..3 {
                let disk = cluster.host(number).disk();
                disk.fail(Fault::of(Call::Open).every().os_error(code));
                disk.fail(Fault::of(Call::SyncDir).every().os_error(code));
            }
            let mut placed = 50;
            while nodes[0].send(CreateOrder::for_customer("alice")).await.is_ok() {
                placed += 1;
            }
            expect_running(&nodes);
            let says_so = |node: &Node| {
                node.health().degraded.iter().any(|why| why.contains("too many files are open"))
            };
            assert!(nodes.iter().any(says_so), "{:?}", nodes[0].health());
            (0..3).for_each(|number| cluster.host(number).disk().heal());
            let are_well = || nodes.iter().all(|node| node.health().degraded.is_empty());
            cluster.wait_until("the logs go on", are_well).await;
            for node in &nodes {
                order(node, "alice").await;
            }
            expect_running(&nodes);
            let all = count(&nodes[0], "alice").await;
            assert!((placed + 3..=placed + 4).contains(&all), "{all} orders, {placed} placed");
            for node in &nodes {
                assert_eq!(count(node, "alice").await, all);
            }
        });
    }
}

#[test]
fn leader_with_too_many_open_files_transfers_leadership() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        let (leader, [other, _]) = roles(&nodes);
        cluster.host(leader).disk().fail(Fault::of(Call::Open).every().os_error(24));
        while nodes[other].send(CreateOrder::for_customer("alice")).await.is_ok() {}
        cluster.wait_until("another leads", || !nodes[leader].cluster().status().is_leader).await;
        order(&nodes[other], "alice").await;
        expect_running(&nodes);
    });
}

/// A limit of the size of files stops the history, while the smaller segments of the log fit.
fn limit_history(cluster: &TestCluster, number: usize) {
    let fault = Fault::of(Call::Write).every().error(std::io::ErrorKind::FileTooLarge);
    cluster.host(number).disk().fail(fault.on(|path| path.starts_with("/data/journal/history")));
}

/// Places an order each millisecond until `ends` or a failure, and returns their number.
async fn order_until(node: &Node, ends: impl Fn() -> bool) -> usize {
    for placed in 0..400 {
        if ends() || node.send(CreateOrder::for_customer("alice")).await.is_err() {
            return placed;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    panic!("the entries of many checkpoints were accepted");
}

#[test]
fn single_node_without_room_for_checkpoints_rejects_commands() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let data = DataDir::new(DATA).checkpoint_bytes(16 << 10);
        let start = || cluster.assign(0, shop()).data_dir(data.clone()).start();
        let mut node = start().await.expect("it starts");
        limit_history(&cluster, 0);
        let mut placed = order_until(&node, || false).await;
        for _ in 0..2 {
            let Err(Failure::Fault(fault)) = node.send(CreateOrder::for_customer("alice")).await
            else {
                panic!("expected a fault");
            };
            let rejected = (FaultCode::StorageFull, Outcome::NotExecuted);
            assert_eq!((fault.code(), fault.outcome()), rejected, "{fault}");
            let degraded = node.health().degraded.concat();
            assert!(degraded.contains("/data/journal/history/"), "{degraded}");
            assert_eq!(count(&node, "alice").await, placed);
            // A restart gives no new allowance.
            cluster.power_cycle(0).await;
            cluster.host(0).disk().heal();
            limit_history(&cluster, 0);
            node = start().await.expect("it starts for reads");
            test.advance(Duration::from_secs(2)).await;
        }
        cluster.host(0).disk().heal();
        test.advance(Duration::from_secs(5)).await;
        assert_eq!(node.health().degraded, [""; 0]);
        order(&node, "alice").await;
        placed += 1;
        assert_eq!(count(&node, "alice").await, placed);
    });
}

#[test]
fn leader_without_room_for_checkpoints_hands_over_and_stores_no_more() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        let (limited, [other, _]) = roles(&nodes);
        limit_history(&cluster, limited);
        let is_full = || nodes[limited].health().degraded.concat().contains("stores no entries");
        let placed = order_until(&nodes[other], is_full).await;
        test.advance(Duration::from_secs(10)).await;
        let stored = nodes[limited].position();
        order(&nodes[other], "alice").await;
        test.advance(Duration::from_secs(2)).await;
        assert_eq!(nodes[limited].position(), stored);
        cluster.host(limited).disk().heal();
        cluster.wait_until("it catches up", || nodes[limited].health().degraded.is_empty()).await;
        assert_eq!(count(&nodes[limited], "alice").await, placed + 1);
        expect_running(&nodes);
    });
}

#[test]
fn leader_that_cannot_write_its_checkpoint_file_is_replaced_and_not_ready() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        let (broken, [other, _]) = roles(&nodes);
        let no_space = Fault::of(Call::Write).every().error(std::io::ErrorKind::StorageFull);
        let disk = cluster.host(broken).disk();
        // A checkpoint file is written under this extension, and then renamed.
        disk.fail(no_space.on(|path| {
            path.parent() == Some("/data/journal".as_ref())
                && path.extension() == Some("new".as_ref())
        }));
        let is_full = || nodes[broken].health().degraded.concat().contains("stores no entries");
        order_until(&nodes[other], is_full).await;
        cluster.wait_until("another leads", || !nodes[broken].cluster().status().is_leader).await;
        order(&nodes[other], "alice").await;
        cluster.wait_until("it is not ready", || !nodes[broken].health().ready).await;
        disk.heal();
        cluster.wait_until("it is ready again", || nodes[broken].health().ready).await;
    });
}

#[test]
fn reads_continue_after_an_election_among_full_nodes() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = started(&cluster).await;
        let (former, others) = roles(&nodes);
        (0..3).for_each(|number| limit_history(&cluster, number));
        let placed = order_until(&nodes[former], || false).await;
        test.advance(Duration::from_secs(30)).await;
        cluster.kill(former).await;
        test.advance(Duration::from_secs(30)).await;
        for node in others.map(|number| &nodes[number]) {
            assert!(node.health().ready, "{:?}", node.health());
            assert!((placed..=placed + 1).contains(&count(node, "alice").await));
        }
    });
}
