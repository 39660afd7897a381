//! The activation of a newer engine version, on simulated machines. The *old build* is this one, and the *new build*
//! also supports the next version.

mod old_data;

use std::time::Duration;

use catga::prelude::*;
use catga::{Cluster, DataDir, ENGINE_VERSION, OnDisk};
use catga_engine::HIGHEST_ENGINE_VERSION as NEXT_VERSION;
use catga_fuzz::by_tier;
use catga_tests::shop::{count, order, shop};
use catga_tests::{TestCluster, name};

/// Returns the configuration of machine `number` with an old build.
fn older(cluster: &TestCluster, number: usize) -> Cluster {
    cluster.config(number)
}

fn newer(cluster: &TestCluster, number: usize) -> Cluster {
    cluster.config(number).engine_version_max(NEXT_VERSION)
}

async fn started(cluster: &TestCluster) -> [Node; 3] {
    cluster.start_all(|_| shop()).await
}

async fn start_newer(cluster: &TestCluster, number: usize) -> Node {
    cluster.start_with(number, shop(), newer(cluster, number)).await.expect("it starts")
}

fn active(node: &Node) -> u32 {
    node.cluster().status().engine.active
}

/// Returns the newest engine version that member `of` supports, as `node` knows it.
fn announced(node: &Node, of: &str) -> u32 {
    let members = node.cluster().status().members;
    let member = members.iter().find(|member| member.name.as_str() == of).expect("a member");
    member.engine_version
}

/// Longer than the interval at which the leader checks the engine version.
async fn a_while() {
    tokio::time::sleep(Duration::from_secs(5)).await;
}

#[test]
fn engine_version_is_activated_once_all_members_support_it() {
    for seed in 1..=by_tier(1, 3) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 4);
            let mut nodes = started(&cluster).await;
            for replaced in 0..3 {
                for node in &nodes {
                    order(node, "alice").await;
                }
                a_while().await;
                assert!(
                    nodes.iter().all(|node| active(node) == ENGINE_VERSION),
                    "{replaced} are replaced"
                );
                cluster.restart(&mut nodes, replaced, shop(), newer(&cluster, replaced)).await;
            }
            let raised = || nodes.iter().all(|node| active(node) == NEXT_VERSION);
            cluster.wait_until("all use the newest engine version", raised).await;
            for (placed, node) in (10..).zip(&nodes) {
                order(node, "alice").await;
                assert_eq!(count(node, "alice").await, placed);
            }
        });
    }
}

#[test]
fn downgrade_is_possible_before_the_activation() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let mut nodes = started(&cluster).await;
        for number in [0, 1] {
            cluster.restart(&mut nodes, number, shop(), newer(&cluster, number)).await;
        }
        cluster
            .wait_until("it is known", || {
                nodes.iter().all(|node| announced(node, "node1") == NEXT_VERSION)
            })
            .await;
        order(&nodes[0], "alice").await;
        cluster.restart(&mut nodes, 0, shop(), older(&cluster, 0)).await;
        cluster
            .wait_until("it is known", || {
                nodes.iter().all(|node| announced(node, "node1") == ENGINE_VERSION)
            })
            .await;
        cluster.restart(&mut nodes, 2, shop(), newer(&cluster, 2)).await;
        a_while().await;
        for node in &nodes {
            assert_eq!(active(node), ENGINE_VERSION, "one of them knows no other rules");
            order(node, "alice").await;
        }
        assert_eq!(count(&nodes[1], "alice").await, 4);
    });
}

#[test]
fn old_build_cannot_start_after_the_activation() {
    catga_testkit::run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = cluster
            .start_all_with(|_| shop(), |config| config.engine_version_max(NEXT_VERSION))
            .await;
        let raised = || nodes.iter().all(|node| active(node) == NEXT_VERSION);
        cluster.wait_until("all use the newest engine version", raised).await;
        order(&nodes[0], "alice").await;
        // A new node with the old build cannot join.
        let config = older(&cluster, 3);
        let why =
            cluster.start_with(3, shop(), config).await.expect_err("it is too old").to_string();
        assert!(why.contains(&format!("node4 supports {ENGINE_VERSION} at most")), "{why}");
        cluster.wipe(3).await;
        start_newer(&cluster, 3).await;
        // A member cannot restart with the old build.
        nodes[2].shutdown().await;
        cluster.power_cycle(2).await;
        let why = match cluster.start_with(2, shop(), older(&cluster, 2)).await {
            Ok(node) => node.failed().await.to_string(),
            Err(error) => error.to_string(),
        };
        assert!(why.contains(&format!("supports {ENGINE_VERSION} at most")), "{why}");
        cluster.power_cycle(2).await;
        let node = start_newer(&cluster, 2).await;
        assert_eq!(count(&node, "alice").await, 1);
    });
}

#[test]
fn removed_member_does_not_prevent_the_activation() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let mut nodes = started(&cluster).await;
        cluster.power_cut(2).await;
        for number in [0, 1] {
            nodes[number].shutdown().await;
            cluster.power_cycle(number).await;
        }
        // Start both together, because one is no quorum.
        (nodes[0], nodes[1]) = tokio::join!(start_newer(&cluster, 0), start_newer(&cluster, 1));
        a_while().await;
        assert_eq!(active(&nodes[0]), ENGINE_VERSION, "the one that is gone knows no other");
        nodes[0].cluster().remove("node3").await.expect("it is taken out");
        let raised = || nodes[..2].iter().all(|node| active(node) == NEXT_VERSION);
        cluster.wait_until("both use the newest engine version", raised).await;
        order(&nodes[1], "alice").await;
    });
}

#[test]
fn node_without_peers_activates_the_version_a_day_after_its_upgrade() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let host = cluster.host(0);
        // Starts the node `hours` after it was last stopped.
        let start = async |data: DataDir, hours: u64| {
            host.power_cut().await;
            host.power_on();
            host.step_wall(Duration::from_secs(hours * 3600));
            let node = shop().host(host.clone()).data_dir(data).start().await.expect("it starts");
            a_while().await;
            node
        };
        let former = || DataDir::new("/data");
        let next = || DataDir::new("/data").engine_version_max(NEXT_VERSION);
        let node = start(DataDir::new("/new").engine_version_max(NEXT_VERSION), 0).await;
        assert_eq!(active(&node), NEXT_VERSION, "a new journal has the newest version");
        let node = start(former(), 0).await;
        order(&node, "alice").await;
        for hours in [30, 23] {
            let node = start(next(), hours).await;
            assert_eq!(active(&node), ENGINE_VERSION, "the former build can open the data");
        }
        let node = start(former(), 0).await;
        order(&node, "alice").await;
        let node = start(next(), 2).await;
        assert_eq!(active(&node), NEXT_VERSION);
        assert_eq!(count(&node, "alice").await, 2);
    });
}

#[test]
fn session_of_a_removed_node_is_closed() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[2], "alice").await;
        nodes[0].cluster().remove(name(2)).await.expect("it is taken out");
        let sessions = |node: &Node| {
            let sessions = node.cluster().status().sessions;
            sessions.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(sessions(&nodes[0]), ["node1", "node2", "node3"]);
        let closed = || nodes[..2].iter().all(|node| sessions(node) == ["node1", "node2"]);
        cluster.wait_until("its session is closed", closed).await;
        order(&nodes[1], "alice").await;
        assert_eq!(count(&nodes[0], "alice").await, 2);
    });
}
