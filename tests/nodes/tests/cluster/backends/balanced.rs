//! Nodes that have the handler run it themselves.

use catga::prelude::*;
use catga_host::{Host, timeout};
use catga_testkit::run;
use catga_tests::shop::{Add, Look, Runs, add, sum, worker};
use catga_tests::simulated_peers::CallFailure;
use catga_tests::{TestCluster, leader, name};
use futures_util::future::{join, join_all};

use crate::backends::shared::Kind::{Unbalanced, Worker};
use crate::backends::shared::{SECOND, contend, start};

#[test]
fn the_called_node_runs_the_handler_once_for_an_id_or_a_key() {
    run(1, async |host| {
        let (_cluster, nodes, runs) = start(&host, [Worker; 3]).await;
        let first = nodes[1].send(add("a")).reported().await;
        let report = first.report.expect("a report");
        assert!(first.answer == Ok(0) && report.visible);
        assert_eq!(nodes[2].send(add("a")).key("k").await, Ok(1));
        for node in &nodes {
            assert_eq!(node.send(add("a")).id(report.message_id).await, Ok(0));
            assert_eq!(node.send(add("a")).key("k").await, Ok(1));
        }
        assert_eq!(runs.of("add"), ["node2", "node3"]);
    });
}

#[test]
fn concurrent_calls_with_one_key_at_all_nodes_get_one_answer() {
    run(1, async |host| {
        let (_cluster, nodes, _) = start(&host, [Worker; 3]).await;
        let slow = || Add { work_ms: 50, ..add("a") };
        let answers = join_all(nodes.iter().map(|node| node.send(slow()).key("k"))).await;
        assert_eq!(answers, [Ok(0), Ok(0), Ok(0)]);
        assert_eq!(sum(&nodes[0]).await, 1);
    });
}

#[test]
fn a_handler_sees_what_was_committed_when_its_command_arrived() {
    run(1, async |host| {
        let (cluster, nodes, runs) = start(&host, [Worker; 3]).await;
        cluster.log().set_lagging(1, true);
        nodes[0].send(add("a")).await.expect("added");
        let catch_up = async {
            host.sleep(SECOND / 2).await;
            cluster.log().set_lagging(1, false);
        };
        assert_eq!(join(nodes[1].send(Look { work_ms: 0 }), catch_up).await.0, Ok(1));

        cluster.log().set_lagging(1, true);
        nodes[0].send(add("a")).await.expect("added");
        assert_eq!(nodes[1].send(Look { work_ms: 0 }).await, Ok(2));
        assert_eq!(
            runs.of("look"),
            ["node2", "node1"],
            "the leader stands in for a node that lags"
        );
    });
}

#[test]
fn an_effect_that_began_from_the_head_of_a_deposed_leader_is_refused() {
    run(1, async |host| {
        let (cluster, nodes, _) = start(&host, [Worker; 3]).await;
        // The first two nodes miss an election and what the new leader commits.
        cluster.log().elect(Some(0));
        cluster.log().set_lagging(1, true);
        let faults = async {
            host.sleep(SECOND / 10).await;
            cluster.log().elect(Some(2));
            nodes[2].send(add("a")).await.expect("added");
            cluster.log().elect(Some(0));
            cluster.heal();
        };
        let (seen, ()) = join(nodes[1].send(Look { work_ms: 500 }), faults).await;
        assert_eq!(seen, Ok(1), "the handler has run again in the new term");
    });
}

#[test]
fn a_handler_that_began_on_a_deposed_leader_runs_again_when_that_node_leads_again() {
    run(1, async |host| {
        let (cluster, nodes, _) = start(&host, [Worker; 3]).await;
        cluster.isolate(0);
        cluster.log().elect(Some(2));
        nodes[2].send(add("a")).await.expect("added");
        let lead_again = async {
            host.sleep(SECOND / 10).await;
            cluster.heal();
            cluster.log().elect(Some(0));
        };
        let (seen, ()) = join(nodes[0].send(Look { work_ms: 500 }), lead_again).await;
        assert_eq!(seen, Ok(1), "the command came after the other was acknowledged");
    });
}

#[test]
fn a_follower_does_not_answer_before_the_leader_has_applied_the_effect() {
    run(1, async |host| {
        let (cluster, nodes, _) = start(&host, [Worker; 3]).await;
        cluster.log().set_lagging(0, true);
        let mut added = std::pin::pin!(nodes[1].send(add("a")));
        assert!(timeout(&*host, SECOND / 2, &mut added).await.is_err());
        assert!(nodes[1].position() > nodes[0].position());
        cluster.log().set_lagging(0, false);
        assert_eq!(added.await, Ok(0));
    });
}

#[test]
fn a_lost_request_or_verdict_only_delays_the_command() {
    use CallFailure::{AnswerLost, Delayed, NotSent, RequestLost, Timeout};
    for failure in [NotSent, RequestLost, AnswerLost, Timeout] {
        run(1, async |host| {
            let (cluster, nodes, _) = start(&host, [Worker; 3]).await;
            // The first call asks for the head.
            cluster.peers().lose([Delayed(0), failure]);
            assert_eq!(nodes[1].send(add("a")).await, Ok(0), "{failure:?}");
            assert_eq!(sum(&nodes[0]).await, 1, "{failure:?}");
        });
    }
}

#[test]
fn balanced_nodes_work_beside_an_unbalanced_one() {
    run(1, async |host| {
        let (cluster, nodes, runs) = start(&host, [Unbalanced, Worker, Worker]).await;
        let calls = ["a", "b", "c"].map(|shelf| nodes[1].send(add(shelf)));
        assert_eq!(join_all(calls).await, [Ok(0), Ok(0), Ok(0)]);
        host.sleep(SECOND).await;
        assert_eq!(runs.of("add"), ["node2"; 3]);
        assert_eq!(runs.of("audit"), ["node1"; 3], "an unbalanced leader owns all subscribers");
        cluster.log().elect(Some(2));
        assert_eq!(nodes[0].send(add("a")).await, Ok(1));
        assert_eq!(nodes[1].send(add("a")).await, Ok(2));
        assert_eq!(runs.of("add")[3..], ["node3", "node2"]);
    });
}

#[test]
fn no_client_of_a_hot_stream_fails_in_a_raft_cluster_whose_leader_loses_power() {
    run(1, async |host| {
        let (cluster, runs) = (TestCluster::on_raft(&host, 1, 3), Runs::default());
        let nodes = cluster.start_all(|number| worker(&name(number), &runs).balanced()).await;
        let leader = leader(&nodes);
        let followers = [&nodes[(leader + 1) % 3], &nodes[(leader + 2) % 3]];
        let power_cut = async {
            cluster.wait_until("some have run", || runs.of("add").len() > 200).await;
            cluster.power_cut(leader).await;
        };
        join(contend(&followers, 6), power_cut).await;
        assert_eq!(sum(followers[0]).await, 64 * 6);
        assert!(runs.of("add").len() < 64 * 6 * 3, "a command conflicts once, and then queues up");
    });
}
