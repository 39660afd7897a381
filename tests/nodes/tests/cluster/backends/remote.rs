//! Nodes without the handler pass commands to those that announce it.

use catga::errors::Outcome;
use catga::prelude::*;
use catga::{Call, FaultCode, Layer, Settled};
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::shop::{Add, Ping, Runs, Sum, add, api, sum, worker};
use catga_tests::{TestCluster, fault, name};
use futures_util::future::join;

use crate::backends::shared::Kind::{Api, Unbalanced, Worker};
use crate::backends::shared::{SECOND, contend, start, start_node};

#[test]
fn workers_take_turns_and_the_caller_reads_its_own_write() {
    run(1, async |host| {
        let (_cluster, nodes, runs) = start(&host, [Api, Worker, Worker]).await;
        for before in 0..4 {
            assert_eq!(nodes[0].send(add("a")).await, Ok(before));
            assert_eq!(
                nodes[0].ask(Sum).level(catga::read_models::ReadLevel::Local).await,
                Ok(before + 1)
            );
        }
        assert_eq!(runs.of("add"), ["node3", "node2", "node3", "node2"]);
    });
}

#[test]
fn a_call_survives_a_worker_that_dies_or_hangs_in_its_handler() {
    run(1, async |host| {
        let (cluster, nodes, runs) = start(&host, [Api, Worker, Worker]).await;
        let crash = async {
            host.sleep(SECOND / 10).await;
            assert_eq!(runs.of("add"), ["node3"]);
            cluster.kill(2).await;
        };
        let slow = Add { work_ms: 6000, ..add("a") };
        assert_eq!(join(nodes[0].send(slow), crash).await.0, Ok(0));
        assert_eq!(runs.of("add"), ["node3", "node2"]);
        assert_eq!(sum(&nodes[0]).await, 1);
    });
}

#[test]
fn a_call_waits_for_a_worker_until_its_deadline() {
    run(1, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        let node = start_node(&cluster, 0, Api, &runs).await;
        let fault = fault(node.send(add("a")).await);
        assert!(
            fault.message().contains("no running node has a handler for `stock.add`"),
            "{fault}"
        );
        assert!(fault.outcome() == Outcome::NotExecuted && fault.is_retryable());
        assert!(node.health().degraded[0].contains("has a handler for `stock.add`"));
        let worker = async {
            host.sleep(3 * SECOND).await;
            start_node(&cluster, 1, Worker, &runs).await
        };
        let (answer, _worker) = join(node.send(add("a")), worker).await;
        assert_eq!((answer, node.health().degraded), (Ok(0), Vec::new()));
    });
}

#[test]
fn an_unbalanced_leader_gets_the_commands_of_a_node_without_handlers() {
    run(1, async |host| {
        let (_cluster, nodes, runs) = start(&host, [Unbalanced, Api, Unbalanced]).await;
        assert_eq!(nodes[1].send(add("a")).await, Ok(0));
        assert_eq!(runs.of("add"), ["node1"]);
    });
}

#[test]
fn a_handler_without_a_tx_is_not_called_from_another_node() {
    run(1, async |host| {
        let (_cluster, nodes, _) = start(&host, [Api, Worker, Worker]).await;
        let fault = fault(nodes[0].send(Ping).await);
        assert!(fault.code() == FaultCode::NoHandler && fault.message().contains("takes no `Tx`"));
    });
}

struct DenyAll;

impl Layer for DenyAll {
    async fn around<C: Call>(&self, _call: C) -> C::Outcome {
        C::Outcome::fault(Fault::denied("closed"))
    }
}

#[test]
fn edge_layers_run_on_the_called_node() {
    run(1, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        let _worker = start_node(&cluster, 0, Worker, &runs).await;
        let builder = cluster.assign(1, api(Catga::builder().edge(DenyAll)));
        let node = builder.backend(cluster.backend(1)).start().await.expect("it starts");
        assert_eq!(fault(node.send(add("a")).await).message(), "closed");
        assert_eq!(runs.of("add"), [""; 0]);
    });
}

#[test]
fn a_node_without_peers_does_not_start_with_a_remote_command() {
    run(1, async |host| {
        let error = api(Catga::builder().host(host)).start().await.expect_err("no peers");
        assert!(error.to_string().contains("no peers that could handle it"), "{error}");
    });
}

#[test]
fn no_client_of_a_hot_stream_fails_while_the_leader_lacks_the_handler() {
    run(1, async |host| {
        let (cluster, runs) = (TestCluster::on_raft(&host, 1, 3), Runs::default());
        let builder = |number| match number {
            0 => api(Catga::builder()),
            _ => worker(&name(number), &runs).balanced(),
        };
        let nodes = cluster.start_all(builder).await;
        nodes[0].cluster().lead(name(0)).await.expect("the first node leads");
        let rounds = by_tier(3, 6);
        contend(&[&nodes[0], &nodes[1], &nodes[2]], rounds).await;
        assert!(nodes[0].cluster().status().is_leader);
        let ran = runs.of("add").len();
        assert!(ran < 64 * rounds * 2, "the commands queue up at one worker, and ran {ran} times");
    });
}
