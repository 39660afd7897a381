//! Nodes without a quorum report it and reject commands immediately, on simulated machines.

use std::time::Duration;

use catga::errors::Outcome;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::status::NodeState;
use catga::{FaultCode, Limits};
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::shop::{CountOrders, CreateOrder, order, shop};
use catga_tests::{TestCluster, fault, leader, name};
use futures_util::future::join_all;

/// Time limit for a node to report the outage of its quorum.
const NOTICED: Duration = Duration::from_secs(8);

/// How nodes become unavailable.
#[derive(Clone, Copy, Debug)]
enum Outage {
    Killed,
    Paused,
    CutOff,
}

async fn lose(cluster: &TestCluster, number: usize, outage: Outage) {
    match outage {
        Outage::Killed => cluster.kill(number).await,
        Outage::Paused => cluster.host(number).pause(),
        Outage::CutOff => cluster.isolate(number),
    }
}

/// Restores a node. Returns it if it had to be restarted.
async fn find(cluster: &TestCluster, number: usize, outage: Outage) -> Option<Node> {
    match outage {
        Outage::Killed => return Some(cluster.start(number, shop()).await),
        Outage::Paused => cluster.host(number).resume(),
        Outage::CutOff => cluster.heal(),
    }
    None
}

/// Returns the indices of the nodes, the leader first.
fn leader_first(nodes: &[Node]) -> Vec<usize> {
    let leader = leader(nodes);
    (0..nodes.len()).map(|after| (leader + after) % nodes.len()).collect()
}

async fn expect_no_quorum(test: &VirtualHost, node: &Node, missing: &str) {
    let health = node.health();
    assert!(!health.ready, "{health:?}");
    assert!(health.not_ready[0].contains("no quorum"), "{health:?}");
    assert!(health.not_ready[0].contains(missing), "{health:?}");
    let status = node.cluster().status();
    assert_eq!(
        (status.state, &status.leader, status.is_leader),
        (NodeState::NoQuorum, &None, false)
    );
    assert!(status.members.iter().all(|member| !member.is_leader), "{status:?}");
    let asked = test.now();
    let refused = fault(node.send(CreateOrder::for_customer("late")).await);
    assert_eq!(
        (refused.code(), refused.outcome()),
        (FaultCode::LogUnavailable, Outcome::NotExecuted)
    );
    let count = || node.ask(CountOrders { customer: "ann".into() });
    assert_eq!(count().level(ReadLevel::Local).await, Ok(1), "local reads go on");
    let unconfirmed = fault(count().await);
    assert_eq!(unconfirmed.code(), FaultCode::LogUnavailable);
    assert!(unconfirmed.message().contains("`local`"), "{unconfirmed}");
    let took = test.now() - asked;
    assert!(took < Duration::from_millis(100), "without a wait: {took:?}");
}

#[test]
fn node_without_quorum_is_not_ready() {
    for (seed, outage) in (1..).zip([Outage::Killed, Outage::Paused, Outage::CutOff]) {
        // The leader stays beside killed and cut-off nodes, and a follower beside paused ones.
        for leader_stays in by_tier(vec![seed != 2], vec![true, false]) {
            catga_testkit::run(seed, async |test| {
                let cluster = TestCluster::on_raft(&test, seed, 3);
                let mut nodes = cluster.start_all(|_| shop()).await;
                order(&nodes[0], "ann").await;
                let mut numbers = leader_first(&nodes);
                if !leader_stays {
                    numbers.rotate_left(1);
                }
                let [left, lost @ ..] = &numbers[..] else { unreachable!("there are three") };
                test.advance(Duration::from_secs(1)).await;
                for number in lost {
                    lose(&cluster, *number, outage).await;
                }
                test.advance(NOTICED).await;
                expect_no_quorum(&test, &nodes[*left], &name(lost[0])).await;
                if let Some(node) = find(&cluster, lost[0], outage).await {
                    nodes[lost[0]] = node;
                }
                cluster.wait_until("it is ready", || nodes[*left].health().ready).await;
                assert_ne!(nodes[*left].cluster().status().state, NodeState::NoQuorum);
                order(&nodes[*left], "ann").await;
            });
        }
    }
}

#[test]
fn loss_of_quorum_right_after_the_start_is_detected() {
    for seed in 41..by_tier(45, 49) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = cluster.start_all(|_| shop()).await;
            let numbers = leader_first(&nodes);
            let left = seed as usize % 2;
            for number in [1 - left, 2] {
                cluster.kill(numbers[number]).await;
            }
            test.advance(NOTICED).await;
            let health = nodes[numbers[left]].health();
            assert!(!health.ready, "seed {seed}: {health:?}");
        });
    }
}

#[test]
fn follower_of_a_leader_without_quorum_is_not_ready() {
    catga_testkit::run(11, async |test| {
        let cluster = TestCluster::on_raft(&test, 11, 5).with_members(5);
        let nodes = join_all((0..5).map(|number| cluster.start(number, shop()))).await;
        order(&nodes[0], "ann").await;
        let numbers = leader_first(&nodes);
        test.advance(Duration::from_secs(1)).await;
        for number in &numbers[2..] {
            cluster.kill(*number).await;
        }
        test.advance(NOTICED).await;
        for left in &numbers[..2] {
            expect_no_quorum(&test, &nodes[*left], &name(numbers[2])).await;
        }
    });
}

#[test]
fn nodes_stay_ready_during_an_election() {
    for (seed, outage) in (21..).zip([Outage::Killed, Outage::Paused, Outage::CutOff]) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let nodes = cluster.start_all(|_| shop()).await;
            let numbers = leader_first(&nodes);
            test.advance(Duration::from_secs(1)).await;
            lose(&cluster, numbers[0], outage).await;
            let probes = async {
                // Both last longer than an election and the 5 s after which a node reports a lost quorum.
                for _ in 0..by_tier(350, 2000) {
                    for left in &numbers[1..] {
                        let health = nodes[*left].health();
                        assert!(health.ready, "{outage:?}: {health:?}");
                    }
                    test.advance(Duration::from_millis(by_tier(20, 5))).await;
                }
            };
            let orders = async {
                for _ in 0..by_tier(10, 50) {
                    for left in &numbers[1..] {
                        order(&nodes[*left], "ann").await;
                    }
                }
            };
            tokio::join!(probes, orders);
        });
    }
}

#[test]
fn command_waits_during_a_short_loss_of_quorum() {
    catga_testkit::run(31, async |test| {
        let cluster = TestCluster::on_raft(&test, 31, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let numbers = leader_first(&nodes);
        for number in &numbers[1..] {
            cluster.isolate(*number);
        }
        let heal = async {
            test.advance(Duration::from_secs(3)).await;
            cluster.heal();
        };
        tokio::join!(order(&nodes[numbers[0]], "ann"), order(&nodes[numbers[1]], "ann"), heal);
    });
}

#[test]
fn membership_change_without_quorum_fails_soon() {
    catga_testkit::run(51, async |test| {
        let cluster = TestCluster::on_raft(&test, 51, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let [left, lost @ ..] = &leader_first(&nodes)[..] else { unreachable!("there are three") };
        for number in lost {
            cluster.kill(*number).await;
        }
        let asked = test.now();
        let removed = nodes[*left].cluster().remove(name(lost[0])).await;
        let why = removed.expect_err("nothing can be decided").to_string();
        assert!(why.contains("no quorum") && why.contains(&name(lost[0])), "{why}");
        assert!(test.now() - asked < NOTICED, "{:?}", test.now() - asked);
    });
}

/// A supervisor may not restart it, and the others need it.
#[test]
fn restarted_member_waits_for_a_majority() {
    catga_testkit::run(61, async |test| {
        let cluster = TestCluster::on_raft(&test, 61, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[0], "ann").await;
        for number in 0..3 {
            cluster.kill(number).await;
        }
        let mut limits = Limits::default();
        limits.start_wait = Duration::MAX;
        let start = |number| cluster.try_start(number, shop().limits(limits.clone()));
        let late = async {
            test.advance(Duration::from_secs(600)).await;
            start(1).await
        };
        let (first, second) = tokio::join!(start(0), late);
        let _first = first.expect("it has waited");
        order(&second.expect("it starts"), "ann").await;
    });
}
