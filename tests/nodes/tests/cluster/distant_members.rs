//! Clusters with the default settings whose members are in different regions, on simulated machines.

use catga::prelude::*;
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, leader, ms, name};

fn set_round_trip(cluster: &TestCluster, millis: u64) {
    cluster.network().set_latency(ms(millis / 2)..=ms(millis / 2 + 5));
}

fn assert_healthy(node: &Node) {
    let health = node.health();
    assert!(health.ready && health.degraded.is_empty(), "{health:?}");
}

#[test]
fn distant_members_stay_healthy_and_replace_their_leader() {
    for round_trip in [150, 300] {
        catga_testkit::run(round_trip, async |test| {
            let cluster = TestCluster::on_raft(&test, round_trip, 3);
            set_round_trip(&cluster, round_trip);
            let nodes = cluster.start_all(|_| shop()).await;
            let term = nodes[0].cluster().status().term;
            for (placed, node) in (1..).zip(&nodes) {
                test.advance(ms(7000)).await;
                assert_healthy(node);
                order(node, "ann").await;
                assert_eq!(count(node, "ann").await, placed);
            }
            assert_eq!(nodes[0].cluster().status().term, term);
            let old = leader(&nodes);
            cluster.kill(old).await;
            order(&nodes[(old + 1) % 3], "ann").await;
            assert_eq!(count(&nodes[(old + 2) % 3], "ann").await, 4);
        });
    }
}

#[test]
fn distant_members_join_lead_and_leave() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        set_round_trip(&cluster, 300);
        let nodes = cluster.start_all(|_| shop()).await;
        let first = leader(&nodes);
        let joined = cluster.start(3, shop()).await;
        nodes[first].cluster().promote(name(3)).await.expect("it is promoted");
        nodes[first].cluster().lead(name(3)).await.expect("it leads");
        joined.cluster().remove(name(first)).await.expect("it is removed");
        order(&joined, "ann").await;
    });
}

#[test]
fn a_distant_link_outlasts_the_repetition_of_a_packet() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        set_round_trip(&cluster, 80);
        let nodes = cluster.start_all(|_| shop()).await;
        test.advance(ms(3000)).await;
        cluster.network().cut(&name(0), &name(1));
        test.advance(ms(200)).await;
        assert_healthy(&nodes[1]);
        let members = nodes[1].cluster().status().members;
        assert!(
            members.iter().all(|it| it.state == catga::status::MemberState::Available),
            "{members:?}"
        );
    });
}

#[test]
fn a_round_trip_above_the_election_timeout_is_named() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        set_round_trip(&cluster, 600);
        test.advance(ms(15_000)).await;
        let degraded = nodes[0].health().degraded;
        assert!(degraded.iter().any(|why| why.contains("round trip to")), "{degraded:?}");
    });
}
