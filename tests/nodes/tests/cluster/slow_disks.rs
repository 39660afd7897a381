//! Clusters whose disks need up to 2 s for a sync, on simulated machines.

use std::ops::RangeInclusive;
use std::time::Duration;

use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_testkit::Wait;
use catga_tests::shop::{CreateOrder, count, order, shop};
use catga_tests::{TestCluster, leader, ms, name};
use futures_util::future::join_all;

/// An election and a command are about ten syncs in a row.
const PATIENCE: Duration = Duration::from_secs(40);

/// The syncs of a throttled disk, and of a disk whose latency varies.
fn sync_times(seed: u64) -> RangeInclusive<Duration> {
    ms(if seed.is_multiple_of(2) { 2000 } else { 0 })..=ms(2000)
}

/// Slows down the disks of the nodes `first + it` for each of `slow`.
fn slow_down(cluster: &TestCluster, seed: u64, first: usize, slow: &[usize]) {
    for number in slow {
        cluster.host((first + number) % 3).disk().set_sync_time(sync_times(seed));
    }
}

/// Starts three nodes, with the default election timeout or a short one.
async fn started(cluster: &TestCluster, seed: u64) -> [Node; 3] {
    let timeout = ms(if seed % 4 < 2 { 150 } else { 500 });
    let quick =
        |config: catga::Cluster| config.election_timeout(timeout).heartbeat_interval(ms(50));
    cluster.start_all_with(|_| shop(), quick).await
}

/// Places one order, without a retry.
async fn order_patiently(node: &Node, case: &str) {
    let placed = node.send(CreateOrder::for_customer("ann")).deadline(PATIENCE).await;
    assert!(placed.is_ok(), "{case}: {placed:?}");
}

fn term(node: &Node) -> u64 {
    node.cluster().status().term
}

#[test]
fn cluster_bootstraps_on_slow_disks() {
    // Seed 5 has three slow disks and the short election timeout.
    for (seed, slow) in (1..)
        .zip([&[0][..], &[0], &[1, 2], &[1, 2], &[0, 1, 2], &[0, 1, 2]])
        .skip(by_tier(4, 0))
        .take(by_tier(1, 6))
    {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            slow_down(&cluster, seed, 0, slow);
            let nodes = started(&cluster, seed).await;
            for node in &nodes {
                order_patiently(node, &format!("seed {seed}")).await;
            }
            assert_eq!(count(&nodes[0], "ann").await, 3);
        });
    }
}

#[test]
fn leader_is_replaced_on_slow_disks() {
    let seeds = by_tier(2, 8);
    let cases = [&[1][..], &[2], &[1, 2]].into_iter().flat_map(|slow| vec![slow; seeds]);
    // Of six cases, the first kills the leader beside one slow disk, and the last cuts it off beside two.
    for (seed, slow) in (0_u64..).zip(cases).step_by(by_tier(5, 1)) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = started(&cluster, seed).await;
            let old = leader(&nodes);
            slow_down(&cluster, seed, old, slow);
            order_patiently(&nodes[old], "before").await;
            let (left, before) = (&nodes[(old + 1) % 3], term(&nodes[old]));
            // A killed leader is replaced by an early election, and one that is cut off a little later.
            match seed % 2 == 0 {
                true => cluster.kill(old).await,
                false => cluster.isolate(old),
            }
            order_patiently(left, &format!("seed {seed}")).await;
            assert!(term(left) <= before + 2, "seed {seed}: from term {before} to {}", term(left));
        });
    }
}

#[test]
fn five_nodes_elect_a_leader_that_needs_a_slow_vote() {
    for seed in 0..4 {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 5).with_members(5);
            let nodes = join_all((0..5).map(|number| cluster.start(number, shop()))).await;
            let old = leader(&nodes);
            for slow in [1, 2] {
                cluster.host((old + slow) % 5).disk().set_sync_time(sync_times(seed));
            }
            let before = term(&nodes[old]);
            cluster.kill(old).await;
            let left = &nodes[(old + 3) % 5];
            order_patiently(left, &format!("seed {seed}")).await;
            // Two slow candidates may campaign at once, and depose each other.
            assert!(term(left) <= before + 4, "seed {seed}: from term {before} to {}", term(left));
        });
    }
}

#[test]
fn cluster_restarts_on_slow_disks() {
    // Seed 0 has the slowest syncs and the shortest election timeout.
    for seed in 0..by_tier(1, 4) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = started(&cluster, seed).await;
            order(&nodes[0], "ann").await;
            for number in 0..3 {
                cluster.power_cycle(number).await;
            }
            slow_down(&cluster, seed, 0, &[0, 1, 2]);
            let nodes = started(&cluster, seed).await;
            order_patiently(&nodes[0], &format!("seed {seed}")).await;
        });
    }
}

#[test]
fn busy_cluster_keeps_its_leader_and_serves_when_disks_become_slow() {
    // Seed 5 has three slow disks and the short election timeout.
    for (seed, slow) in (1..)
        .zip([&[0][..], &[1], &[1, 2], &[1, 2], &[0, 1, 2], &[0, 1, 2]])
        .skip(by_tier(4, 0))
        .take(by_tier(1, 6))
    {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = started(&cluster, seed).await;
            let (first, before) = (leader(&nodes), term(&nodes[0]));
            slow_down(&cluster, seed, first, slow);
            // The orders overlap, so that no disk is ever idle.
            let orders = (0..30).map(async |number: u32| {
                test.advance(ms(700) * number).await;
                let node = &nodes[number as usize % 3];
                order(node, "ann").await;
                assert!(count(node, "ann").await > 0);
                assert!(node.health().ready, "seed {seed}: {:?}", node.health());
            });
            join_all(orders).await;
            assert_eq!((count(&nodes[first], "ann").await, term(&nodes[first])), (30, before));
        });
    }
}

#[test]
fn members_join_lead_and_leave_on_slow_disks() {
    catga_testkit::run(2, async |test| {
        let cluster = TestCluster::on_raft(&test, 2, 4);
        // Most of the run waits for syncs, while only heartbeats and pings are sent.
        let quiet =
            |config: catga::Cluster| config.heartbeat_interval(ms(200)).keepalive_timeout(ms(1500));
        let nodes = cluster.start_all_with(|_| shop(), quiet).await;
        let (first, next) = (leader(&nodes), (leader(&nodes) + 1) % 3);
        (0..4).for_each(|number| cluster.host(number).disk().set_sync_time(sync_times(2)));
        let joined =
            cluster.start_with(3, shop(), quiet(cluster.config(3))).await.expect("it joins");
        nodes[first].cluster().promote(name(3)).await.expect("it is promoted");
        nodes[first].cluster().lead(name(next)).await.expect("it leads");
        Wait::secs(60).until("it leads", || nodes[next].cluster().status().is_leader).await;
        nodes[next].cluster().remove(name(first)).await.expect("it is removed");
        order_patiently(&joined, "afterwards").await;
    });
}
