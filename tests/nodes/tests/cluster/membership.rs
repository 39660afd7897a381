//! Membership changes of a running cluster on simulated machines.

mod removal;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga::admin::MembershipError;
use catga::errors::Outcome;
use catga::prelude::*;
use catga::status::NodeState;
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_tests::shop::{CreateOrder, count, order, shop};
use catga_tests::{TestCluster, endpoint, leader, ms, name};
use futures_util::future::join_all;

fn voters(node: &Node) -> Vec<String> {
    let members = node.cluster().status().members;
    let voters = members.into_iter().filter(|member| member.has_vote);
    voters.map(|member| member.name.to_string()).collect()
}

#[test]
fn cluster_grows_to_five_and_shrinks_to_three_other_nodes() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 5);
        let mut nodes = Vec::from(cluster.start_all(|_| shop()).await);
        order(&nodes[0], "alice").await;
        for number in 3..5 {
            let node = cluster.start(number, shop()).await;
            assert_eq!(node.cluster().status().state, NodeState::Learner);
            // A follower accepts the request as well.
            let asked = (leader(&nodes) + 1) % nodes.len();
            nodes[asked].cluster().promote(name(number)).await.expect("it gets a vote");
            nodes.push(node);
        }
        cluster
            .wait_until("all know five voters", || nodes.iter().all(|it| voters(it).len() == 5))
            .await;
        let gone = [leader(&nodes), (leader(&nodes) + 1) % 5];
        for number in gone {
            cluster.power_cut(number).await;
        }
        let rest = (0..5).find(|number| !gone.contains(number)).expect("three are left");
        order(&nodes[rest], "alice").await;
        for number in gone {
            cluster.host(number).power_on();
            nodes[number] = cluster.start(number, shop()).await;
        }
        // Remove the first two, one of which may lead.
        for number in 0..2 {
            nodes[4].cluster().remove(name(number)).await.expect("it is taken out");
        }
        let left = ["node3", "node4", "node5"];
        cluster
            .wait_until("three are left", || nodes[2..].iter().all(|it| voters(it) == left))
            .await;
        order(&nodes[2], "alice").await;
        for node in &nodes[2..] {
            assert_eq!(count(node, "alice").await, 3);
        }
        for node in &nodes[..2] {
            let why = node.failed().await.to_string();
            assert!(why.contains("was removed from the cluster"), "{why}");
        }
        cluster.power_cut(4).await;
        order(&nodes[2], "alice").await;
        assert_eq!(count(&nodes[3], "alice").await, 4);
    });
}

/// Starts three nodes and isolates the leader from the other members, but not from new nodes. It
/// does not know that it was deposed.
async fn first_deposed_unseen(cluster: &TestCluster) -> Vec<Node> {
    let nodes = Vec::from(cluster.start_all(|_| shop()).await);
    nodes[0].cluster().lead("node1").await.expect("it leads");
    order(&nodes[0], "alice").await;
    for other in ["node2", "node3"] {
        cluster.network().cut("node1", other);
        cluster.network().cut(other, "node1");
    }
    let leads = |node: &Node| node.cluster().status().is_leader;
    cluster.wait_until("another leads", || nodes[1..].iter().any(leads)).await;
    assert!(leads(&nodes[0]));
    nodes
}

#[test]
fn isolated_former_leader_does_not_deny_memberships() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let mut nodes = first_deposed_unseen(&cluster).await;
        cluster.network().cut("node1", "node4");
        nodes.push(cluster.start(3, shop()).await);
        order(&nodes[3], "alice").await;
        cluster.network().heal("node1", "node4");
        // It asks all nodes for its membership, including the former leader, which does not know
        // it.
        let ended = tokio::time::timeout(ms(30_000), nodes[3].failed()).await;
        assert!(ended.is_err(), "{ended:?}");
        assert_eq!(nodes[0].cluster().status().state, NodeState::NoQuorum);
        let removed = nodes[0].cluster().remove("node4").await;
        let Err(MembershipError::Unfinished(fault)) = removed else { panic!("{removed:?}") };
        assert_eq!(fault.outcome(), Outcome::Unknown, "{fault}");
        cluster.heal();
        nodes[3].cluster().remove("node4").await.expect("it is taken out");
    });
}

#[test]
fn join_through_an_isolated_former_leader_completes() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = first_deposed_unseen(&cluster).await;
        // It contacts the former leader first.
        let last = cluster.start(3, shop()).await;
        order(&last, "alice").await;
        assert_eq!(count(&nodes[1], "alice").await, 2);
    });
}

#[test]
fn join_times_out_when_no_peer_answers() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = cluster.start_all(|_| shop()).await;
        let start =
            || cluster.start_with(3, shop(), cluster.config(3).bootstrap_timeout(ms(2_000)));
        let cut = async |pairs: &[(usize, usize)], said: &str| {
            for (one, other) in pairs {
                cluster.network().cut(&name(*one), &name(*other));
                cluster.network().cut(&name(*other), &name(*one));
            }
            let began = tokio::time::Instant::now();
            let why = start().await.map(drop).expect_err("no node accepts it").to_string();
            assert!((ms(2_000)..ms(8_000)).contains(&began.elapsed()), "{:?}", began.elapsed());
            assert!(why.contains("within 2s") && why.contains(said), "{why}");
            cluster.heal();
        };
        cut(&[(3, 0), (3, 1), (3, 2)], "node1:5001: it cannot be reached").await;
        cut(&[(0, 1), (1, 2), (2, 0)], "a quorum of its voters must be running").await;
        // A failed join does not prevent the next one.
        let node = start().await.expect("it joins");
        order(&node, "alice").await;
        assert_eq!(count(&nodes[0], "alice").await, 1);
    });
}

#[test]
fn unreachable_node_is_not_promoted() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 2).with_members(1);
        let first = cluster.start(0, shop()).await;
        let elsewhere = cluster.config(1).address("http://elsewhere:5001");
        // It joins, but the log never arrives. As long as a leader answers, the join does not time
        // out.
        let elsewhere = elsewhere.bootstrap_timeout(ms(1_000));
        let second =
            tokio::time::timeout(ms(20_000), cluster.start_with(1, shop(), elsewhere)).await;
        assert!(second.is_err(), "{second:?}");
        let promoted = first.cluster().promote("node2").await;
        assert!(matches!(promoted, Err(MembershipError::Unfinished(_))), "{promoted:?}");
        order(&first, "alice").await;
        first.cluster().remove("node2").await.expect("it is taken out");
    });
}

#[test]
fn node_with_the_address_of_a_member_cannot_join() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = cluster.start_all(|_| shop()).await;
        let stranger = cluster.config(3).address(endpoint(1));
        let stranger = stranger.listen(([0, 0, 0, 0], 5001).into());
        let why =
            cluster.start_with(3, shop(), stranger).await.map(drop).expect_err("it is node2's");
        let why = why.to_string();
        assert!(why.contains("node2:5001, which belongs to member node2"), "{why}");
        assert_eq!(voters(&nodes[0]), ["node1", "node2", "node3"]);
        let node = cluster.start(3, shop()).await;
        order(&node, "alice").await;
    });
}

#[test]
fn node_that_lost_its_disk_can_be_replaced() {
    for lost in 0..3 {
        catga_testkit::run(1, async |test| {
            let mut cluster = TestCluster::on_raft(&test, 1, 3);
            let mut nodes = cluster.start_all(|_| shop()).await;
            order(&nodes[lost], "alice").await;
            cluster.wipe(lost).await;
            let other = (lost + 1) % 3;
            order(&nodes[other], "alice").await;
            // Without its data it cannot rejoin as a voter.
            let refused = cluster.try_start(lost, shop()).await;
            let why = refused.expect_err("it is not").to_string();
            assert!(why.contains("may not vote again"), "{why}");
            nodes[other].cluster().remove(name(lost)).await.expect("it is taken out");
            order(&nodes[other], "alice").await;
            cluster.wipe(lost).await;
            nodes[lost] = cluster.start(lost, shop()).await;
            assert_eq!(count(&nodes[lost], "alice").await, 3);
            let all = ["node1", "node2", "node3"];
            cluster.wait_until("it votes", || nodes.iter().all(|node| voters(node) == all)).await;
            // The replaced node counts for the quorum.
            cluster.power_cut(other).await;
            order(&nodes[lost], "alice").await;
            assert_eq!(count(&nodes[(lost + 2) % 3], "alice").await, 4);
        });
    }
}

#[test]
fn leadership_can_be_transferred() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = cluster.start_all(|_| shop()).await;
        for number in [0, 1, 2, 2, 0] {
            nodes[1].cluster().lead(name(number)).await.expect("it leads");
            assert_eq!(leader(&nodes), number);
            order(&nodes[2], "alice").await;
        }
        let fourth = cluster.start(3, shop()).await;
        let why = fourth.cluster().lead("node4").await.expect_err("it has no vote").to_string();
        assert!(why.contains("node4 is not a voter"), "{why}");
        fourth.cluster().remove("node4").await.expect("a learner goes as well");
        let why = fourth.failed().await.to_string();
        assert!(why.contains("node4 was removed"), "{why}");
    });
}

#[test]
fn harmful_membership_changes_are_rejected() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let refused = nodes[0].cluster().remove("node9").await.expect_err("there is none");
        assert!(
            matches!(&refused, MembershipError::NoSuchMember { members, .. } if members.len() == 3)
        );
        assert!(refused.to_string().contains("node1, node2, node3"), "{refused}");
        cluster.power_cut(2).await;
        cluster
            .wait_until("it is missed", || {
                let members = nodes[0].cluster().status().members;
                members.iter().any(|member| member.state == catga::status::MemberState::Unreachable)
            })
            .await;
        // One of the two remaining members is dead.
        let why = nodes[0].cluster().remove("node2").await.expect_err("it is needed").to_string();
        assert!(why.contains("would not be a majority"), "{why}");
        nodes[0].cluster().remove("node3").await.expect("the dead one may go");
        let gone = nodes[0].cluster().remove("node3").await.expect_err("it is gone");
        assert!(matches!(gone, MembershipError::NoSuchMember { .. }), "{gone}");
        nodes[1].cluster().remove("node2").await.expect("one is a majority of one");
        let why = nodes[0].cluster().remove("node1").await.expect_err("it is the last").to_string();
        assert!(why.contains("only member with a vote"), "{why}");
        order(&nodes[0], "alice").await;
    });
}

#[test]
fn membership_changes_under_faults_lose_no_orders() {
    for seed in 1..=8 {
        catga_testkit::run(seed, async |test| {
            let mut cluster = TestCluster::on_raft(&test, seed, 4);
            let mut nodes = cluster.start_all(|_| shop()).await;
            let (mut placed, mut rng) = (0, fastrand::Rng::with_seed(seed));
            for _ in 0..6 {
                let out = rng.usize(..3);
                let by = (out + 1 + rng.usize(..2)) % 3;
                // Its power is cut during the removal or before.
                let remove = async {
                    nodes[by].cluster().remove(name(out)).await.expect("it is taken out");
                };
                let fail = async {
                    tokio::time::sleep(ms(rng.u64(..60))).await;
                    cluster.power_cut(out).await;
                };
                let write = async {
                    for _ in 0..5 {
                        order(&nodes[by], "alice").await;
                    }
                };
                tokio::join!(remove, fail, write);
                placed += 5;
                cluster.wipe(out).await;
                nodes[out] = cluster.start(out, shop()).await;
                cluster.wait_until("it votes", || voters(&nodes[out]).len() == 3).await;
                let counts = join_all(nodes.iter().map(|node| count(node, "alice"))).await;
                assert_eq!(counts, [placed; 3], "seed {seed}");
            }
            let hashes: Vec<_> = nodes.iter().map(Node::rolling_hash).collect();
            assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
        });
    }
}

#[test]
fn cluster_keeps_its_leader_after_all_members_have_moved() {
    for seed in 1..=2 {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            order(&cluster.start_all(|_| shop()).await[0], "alice").await;
            for number in 0..3 {
                cluster.kill(number).await;
                cluster.host(number).power_on();
            }
            let moved = || (0..3).map(|number| endpoint(number).replace(":5001", ":6001"));
            let start =
                |number| cluster.start_with(number, shop(), cluster.config_at(number, moved()));
            let nodes = join_all((0..3).map(start)).await;
            // Twelve rounds outlast the 4 s for which a membership may stay unconfirmed.
            for _ in 0..by_tier(12, 30) {
                for node in &nodes {
                    let began = test.now();
                    order(node.as_ref().expect("it starts at its new address"), "alice").await;
                    let took = test.now() - began;
                    assert!(took < ms(500), "seed {seed}: an order took {took:?}");
                }
                tokio::time::sleep(ms(500)).await;
            }
        });
    }
}
