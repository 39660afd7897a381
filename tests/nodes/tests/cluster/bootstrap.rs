//! Bootstrap and growth of clusters on simulated machines.

use std::path::Path;

use catga::Cluster;
use catga::errors::StartError;
use catga::prelude::*;
use catga::status::{ClusterStatus, MemberState, NodeState};
use catga_fuzz::by_tier;
use catga_host::{Host, Open};
use catga_testkit::VirtualHost;
use catga_tests::shop::{CreateOrder, count, order, shop};
use catga_tests::{TestCluster, endpoint, leader, ms, name};

fn refusal(started: Result<Node, StartError>) -> String {
    started.expect_err("it does not start").to_string()
}

fn leaders(statuses: &[ClusterStatus]) -> usize {
    statuses.iter().filter(|status| status.is_leader).count()
}

#[test]
fn three_new_nodes_form_a_cluster() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        for node in &nodes {
            order(node, "alice").await;
        }
        for node in &nodes {
            assert_eq!(count(node, "alice").await, 3);
        }
        let statuses: Vec<_> = nodes.iter().map(|node| node.cluster().status()).collect();
        assert_eq!(leaders(&statuses), 1);
        for status in &statuses {
            let names: Vec<_> = status.members.iter().map(|member| member.name.as_str()).collect();
            assert_eq!(names, ["node1", "node2", "node3"]);
            let endpoints = status.members.iter().map(|member| member.endpoint.clone());
            let expected = (0..3).map(|number| Some(endpoint(number)));
            assert!(endpoints.eq(expected), "{status:?}");
            assert!(status.members.iter().all(|member| member.state == MemberState::Available));
            assert!(matches!(status.state, NodeState::Leader | NodeState::Follower));
            assert_eq!(status.leader, statuses[0].leader);
        }
        let hashes: Vec<_> = nodes.iter().map(Node::rolling_hash).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "the journals differ: {hashes:?}");

        nodes[0].set_endpoint("https://localhost:1");
        let endpoints = nodes[0].cluster().status().members.into_iter().map(|it| it.endpoint);
        assert!(endpoints.eq((0..3).map(|it| Some(endpoint(it).replace("http:", "https:")))));
    });
}

/// Other files in a data directory do not count as data of a node, neither at the bootstrap nor for
/// a joining node.
#[test]
fn unrelated_files_do_not_prevent_bootstrap_and_join() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 4);
        for number in 0..4 {
            let files = cluster.host(number).files();
            for other in ["/data/admin-token", "/data/log/.DS_Store", "/data/backups/lock"] {
                let other = Path::new(other);
                files.create_dir(other.parent().expect("one")).await.expect("made");
                files.open(other, Open::Create).expect("a file");
            }
        }
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[0], "alice").await;
        let fourth = cluster.start(3, shop()).await;
        assert_eq!(count(&fourth, "alice").await, 1);
    });
}

#[test]
fn interrupted_bootstrap_continues_after_a_power_cut() {
    for seed in 1..=by_tier(8, 40) {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 3);
            let mut rng = fastrand::Rng::with_seed(seed);
            for _ in 0..4 {
                let start = |number| cluster.try_start(number, shop());
                let all = futures_util::future::join_all((0..3).map(start));
                // Mostly before the bootstrap completes.
                let _ = tokio::time::timeout(ms(rng.u64(..300)), all).await;
                for number in 0..3 {
                    if rng.u8(..100) < 70 {
                        cluster.power_cut(number).await;
                    } else {
                        cluster.kill(number).await;
                    }
                }
            }
            let nodes = cluster.start_all(|_| shop()).await;
            order(&nodes[0], "alice").await;
            for node in &nodes {
                assert_eq!(count(node, "alice").await, 1);
            }
            let hashes: Vec<_> = nodes.iter().map(Node::rolling_hash).collect();
            assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
        });
    }
}

#[test]
fn cluster_restarts_without_one_of_its_members() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[1], "alice").await;
        drop(nodes);
        for number in 0..3 {
            cluster.power_cut(number).await;
        }
        // The missing node is the one that created the cluster.
        let (two, three) = tokio::join!(cluster.start(1, shop()), cluster.start(2, shop()));
        order(&two, "alice").await;
        assert_eq!(count(&three, "alice").await, 2);
        let one = cluster.start(0, shop()).await;
        assert_eq!(count(&one, "alice").await, 2);
    });
}

#[test]
fn single_process_grows_into_a_cluster() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let alone = cluster.start_alone(0, shop()).await.expect("a process of its own");
        order(&alone, "alice").await;
        alone.shutdown().await;
        drop(alone);
        cluster.kill(0).await;
        let first = cluster.start(0, shop()).await;
        order(&first, "alice").await;
        let mut nodes = vec![first];
        for number in 1..3 {
            nodes.push(cluster.start(number, shop()).await);
        }
        for node in &nodes {
            assert_eq!(count(node, "alice").await, 2);
        }
        for node in &nodes {
            let state = node.cluster().status().state;
            assert!(matches!(state, NodeState::Leader | NodeState::Follower), "{state}");
        }
        // The cluster works without the first node.
        drop(nodes.remove(0));
        cluster.power_cut(0).await;
        order(&nodes[0], "alice").await;
        assert_eq!(count(&nodes[1], "alice").await, 3);
        // The first node must not start as a single process: its data would diverge.
        cluster.host(0).power_on();
        let why = refusal(cluster.start_alone(0, shop()).await);
        assert!(why.contains("cluster"), "{why}");
    });
}

#[test]
fn cluster_restarts_after_all_addresses_changed() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[0], "alice").await;
        drop(nodes);
        for number in 0..3 {
            cluster.power_cut(number).await;
        }
        let moved = |number: usize| format!("http://{}:{}", name(number), 6001 + number);
        let start = |number| {
            cluster.start_with(number, shop(), cluster.config_at(number, (0..3).map(moved)))
        };
        let started = futures_util::future::join_all((0..3).map(start)).await;
        let nodes: Vec<_> = started.into_iter().map(|node| node.expect("it starts")).collect();
        for node in &nodes {
            order(node, "alice").await;
        }
        let is_known = |node: &Node| {
            let members = node.cluster().status().members;
            members.into_iter().map(|member| member.endpoint).eq((0..3).map(|it| Some(moved(it))))
        };
        cluster.wait_until("all know where all are", || nodes.iter().all(is_known)).await;
        for node in &nodes {
            assert_eq!(count(node, "alice").await, 4);
        }
    });
}

#[test]
fn voter_without_its_data_cannot_rejoin() {
    catga_testkit::run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 4);
        let nodes = cluster.start_all(|_| shop()).await;
        order(&nodes[0], "alice").await;
        drop(nodes);
        cluster.wipe(2).await;
        for number in 0..2 {
            cluster.power_cut(number).await;
        }
        let (one, _two) = tokio::join!(cluster.start(0, shop()), cluster.start(1, shop()));
        let why = refusal(cluster.try_start(2, shop()).await);
        assert!(why.contains("node3") && why.contains("may not vote again"), "{why}");
        assert_eq!(count(&one, "alice").await, 1);
    });
}

#[test]
fn start_waits_while_the_disk_of_the_leader_is_full() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        // A full disk matters only when a new segment is created.
        let data = || catga::DataDir::new("/data").segment_bytes(4096);
        let start =
            |number| cluster.start_with(number, shop(), cluster.config(number).data_dir(data()));
        let mut nodes =
            Vec::from(cluster.start_all_with(|_| shop(), |config| config.data_dir(data())).await);
        order(&nodes[0], "alice").await;
        let leader = leader(&nodes);
        let other = (leader + 1) % 3;
        drop(nodes.remove(other));
        cluster.kill(other).await;
        let disk = cluster.host(leader).disk();
        disk.set_capacity(disk.used_bytes());
        // Use up the reserved space of the log.
        let leads = |node: &Node| node.cluster().status().is_leader;
        let third = nodes.iter().find(|node| !leads(node)).expect("one follows").clone();
        let mut placed = 0;
        while third.send(CreateOrder::for_customer("bob")).await.is_ok() {
            placed += 1;
        }
        let room = async {
            cluster.host(other).advance(ms(2_000)).await;
            disk.set_capacity(u64::MAX >> 16);
        };
        let (started, ()) = tokio::join!(start(other), room);
        let started = started.expect("it waits until there is room");
        assert_eq!(count(&started, "bob").await, placed);
    });
}

#[test]
fn a_start_times_out_although_a_leader_without_a_quorum_answers() {
    catga_testkit::run(1, async |test| {
        let mut cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        nodes[0].cluster().lead("node1").await.expect("it leads");
        cluster.wipe(1).await;
        cluster.wipe(2).await;
        let start = cluster.start_with(1, shop(), cluster.config(1).bootstrap_timeout(ms(20_000)));
        let said = refusal(tokio::time::timeout(ms(60_000), start).await.expect("it ends"));
        assert!(said.contains("a quorum of its voters"), "{said}");
    });
}

/// Starts two of three nodes with conflicting configurations, and returns their errors.
async fn disagreeing(
    test: &VirtualHost,
    change: impl Fn(usize, &TestCluster) -> Cluster,
) -> [String; 2] {
    let cluster = TestCluster::on_raft(test, 1, 3);
    let start = |number| {
        cluster.start_with(number, shop(), change(number, &cluster).bootstrap_timeout(ms(20_000)))
    };
    let (one, two) = tokio::join!(start(0), start(1));
    [refusal(one), refusal(two)]
}

#[test]
fn conflicting_configurations_have_helpful_errors() {
    catga_testkit::run(1, async |test| {
        let members = |number: usize| (0..3 - number).map(endpoint);
        let said = disagreeing(&test, |number, cluster| cluster.config_at(number, members(number)));
        for said in said.await {
            assert!(said.contains("give every node the same"), "{said}");
        }
        let said = disagreeing(&test, |number, cluster| {
            let config = cluster.config(number);
            if number == 0 { config.secret("a secret of 16 bytes") } else { config }
        });
        for said in said.await {
            assert!(said.contains("secret"), "{said}");
        }
        let said = disagreeing(&test, |number, cluster| {
            let config = cluster.config(number);
            let secret = if number == 0 { "a secret of 16 bytes" } else { "another of 16 bytes" };
            config.secret(secret)
        });
        for said in said.await {
            assert!(said.contains("secret"), "{said}");
        }
        let said = disagreeing(&test, |number, _| {
            Cluster::new(format!("test{number}"), (0..3).map(endpoint))
                .name(name(number))
                .data_dir("/data")
                .trust_network()
        });
        for said in said.await {
            assert!(said.contains("not of this cluster"), "{said}");
        }
        let said = disagreeing(&test, |number, cluster| {
            cluster.config(number).name("twin").address(endpoint(number))
        });
        for said in said.await {
            assert!(said.contains("twin"), "{said}");
        }
        // The third node never starts.
        let said = disagreeing(&test, |number, cluster| cluster.config(number));
        for said in said.await {
            assert!(said.contains("node3:5001: it cannot be reached"), "{said}");
        }
    });
}

#[test]
fn all_invalid_options_are_reported_together() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let config = Cluster::new(" ", ["http://node1", "node9:5001", "node9:5001"])
            .data_dir("/data")
            .secret("short")
            .heartbeat_interval(ms(400))
            .keepalive_timeout(ms(99))
            .engine_version_max(999);
        let why = refusal(cluster.start_with(0, shop(), config).await);
        for wrong in [
            "cluster id",
            "http://node1",
            "twice",
            "16 bytes",
            "heartbeat_interval",
            "keepalive_timeout",
            "engine_version_max",
        ] {
            assert!(why.contains(wrong), "{wrong}: {why}");
        }
        let open = Cluster::new("c", [endpoint(0)]).name(name(0)).data_dir("/data");
        let why = refusal(cluster.start_with(0, shop(), open).await);
        assert!(why.contains("CLUSTER_SECRET"), "{why}");
        let other_members = Cluster::new("c", [endpoint(1), endpoint(2)]).data_dir("/data");
        let why = refusal(cluster.start_with(0, shop(), other_members.trust_network()).await);
        assert!(why.contains("cannot identify this node in the member list"), "{why}");
        let local =
            Cluster::new("c", ["localhost:5001", "localhost:5002"]).name("node1").data_dir("/data");
        let why = refusal(cluster.start_with(0, shop(), local.trust_network()).await);
        assert!(why.contains("is not the host of a member, and its port is not set"), "{why}");
    });
}

/// An empty log is preallocated at each start, and must not be mistaken for a missing one.
#[test]
fn node_starts_after_two_interrupted_first_starts() {
    for seed in 0..150 {
        catga_testkit::run(seed, async |test| {
            let cluster = TestCluster::on_raft(&test, seed, 1);
            for _ in 0..2 {
                let start = Box::pin(cluster.start_alone(0, shop()));
                drop(tokio::time::timeout(ms(test.random() % 30), start).await);
                cluster.power_cut(0).await;
            }
            if let Err(error) = cluster.start_alone(0, shop()).await {
                panic!("seed {seed}: {error}");
            }
        });
    }
}

/// The place gives the name, and the name the directory: a node that was moved in the list would begin anew.
#[test]
fn node_named_by_its_place_does_not_start_beside_the_data_of_another_node() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let config = |port: u16| {
            Cluster::new("test", ["http://node1:5001", "http://node1:5002"].map(String::from))
                .address(format!("http://node1:{port}"))
                .trust_network()
        };
        let files = cluster.host(0).files();
        files.create_dir(Path::new("data/node1")).await.expect("created");
        files.open(Path::new("data/node1/identity"), Open::Create).expect("created");
        let moved =
            cluster.start_with(0, shop(), config(5002)).await.expect_err("its data is elsewhere");
        assert!(moved.to_string().contains("set NODE_ID"), "{moved}");
    });
}
