//! Whole nodes on simulated machines, with a simulated server.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::admin::MembershipError;
use catga::prelude::*;
use catga::status::MemberState;
use catga::tools::{Which, restore_to_on};
use catga::{Builder, DataDir, ENGINE_VERSION, FaultCode, Servers};
use catga_engine::HIGHEST_ENGINE_VERSION;
use catga_host::{Host, Open};
use catga_testkit::disk::Lost;
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{AddLater, AddTwice, Runs, StockAdded, add, api, sum, worker};
use catga_tests::{TestCluster, fault};
use futures_util::future::join;

use crate::backends::shared::Kind::{Api, Worker};
use crate::backends::shared::{SECOND, contend, start_node};

fn three_machines(host: &Arc<VirtualHost>) -> (TestCluster, Runs) {
    (TestCluster::on_server(host, 1, 3), Runs::default())
}

/// Returns a builder of a worker without a data directory, which may have the name of another machine.
fn worker_at(cluster: &TestCluster, machine: usize, name: &str, runs: &Runs) -> Builder<Servers> {
    worker(name, runs).host(cluster.host(machine).clone()).servers(cluster.connect(machine, name))
}

#[test]
fn commands_count_once_on_all_nodes_although_a_worker_and_the_leader_die() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let leader = start_node(&cluster, 0, Worker, &runs).await;
        let other = start_node(&cluster, 1, Worker, &runs).await;
        let api = cluster.assign(2, api(Catga::builder())).data_dir("/data");
        let api =
            Box::pin(api.servers(cluster.connect(2, "node3")).start()).await.expect("it starts");
        assert!(leader.cluster().status().is_leader);
        assert!(leader.data_dir().is_some() && api.data_dir().is_some(), "in either order");
        let kill = async {
            cluster.wait_until("some have run", || runs.of("add").len() > 100).await;
            cluster.power_cycle(0).await;
        };
        join(contend(&[&api, &other], 4), kill).await;
        drop(leader);
        let restarted = start_node(&cluster, 0, Worker, &runs).await;
        assert_eq!(api.send(AddTwice).await, Ok(1));
        for node in [&restarted, &other, &api] {
            assert_eq!(sum(node).await, 64 * 4 + 2);
            assert_eq!(node.health().degraded, [""; 0]);
        }
    });
}

#[test]
fn a_node_answers_the_retry_of_a_command_that_it_has_applied_although_it_cannot_go_on() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let _leader = start_node(&cluster, 0, Worker, &runs).await;
        let start = |number, kind| start_node(&cluster, number, kind, &runs);
        let nodes = [start(1, Worker).await, start(2, Api).await];
        assert_eq!(nodes[0].send(add("a")).key("once").await, Ok(0));
        host.sleep(SECOND).await;
        for node in &nodes {
            cluster.server().isolate(&node.name());
            let short = Duration::from_millis(1);
            assert_eq!(node.send(add("a")).key("once").deadline(short).await, Ok(0));
        }
        host.sleep(15 * SECOND).await;
        for node in &nodes {
            assert_eq!(fault(node.send(add("a")).await).code(), FaultCode::LogUnavailable);
            assert_eq!(node.send(add("a")).key("once").await, Ok(0));
        }
    });
}

#[test]
fn a_node_gives_up_its_duties_while_it_cannot_reach_the_store() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let leader = start_node(&cluster, 0, Api, &runs).await;
        let start = |number, kind| start_node(&cluster, number, kind, &runs);
        let workers = [start(1, Worker).await, start(2, Worker).await];
        let add_later = async || {
            host.sleep(15 * SECOND).await;
            leader.send(AddLater(1)).await.expect("a worker with the store runs it");
            host.sleep(5 * SECOND).await;
        };
        add_later().await;
        cluster.server().isolate_from_store(&workers[0].name());
        add_later().await;
        cluster.heal();
        add_later().await;
        for duty in ["add", "audit"] {
            assert_eq!(runs.of(duty), ["node2", "node3", "node2"], "{duty}");
        }
    });
}

#[test]
fn a_single_node_takes_up_its_duties_again_when_the_store_is_back() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let node = start_node(&cluster, 0, Worker, &runs).await;
        node.send(AddLater(10)).await.expect("sent");
        cluster.server().isolate_from_store(&node.name());
        host.sleep(20 * SECOND).await;
        cluster.heal();
        host.sleep(20 * SECOND).await;
        assert_eq!((sum(&node).await, runs.of("audit").len()), (1, 1));
    });
}

#[test]
fn a_node_does_not_start_with_a_cursor_behind_effects_that_a_power_failure_has_lost() {
    struct Mailer;

    #[service]
    impl Mailer {
        #[subscriber(name = "mail", each = "node", from = "start")]
        async fn mail(&self, _event: &StockAdded) -> Result<(), String> {
            Ok(())
        }
    }

    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let start =
            || worker_at(&cluster, 0, "node1", &runs).service(|_| Mailer).data_dir("/data").start();
        let node = Box::pin(start()).await.expect("it starts");
        host.sleep(5 * SECOND).await;
        let stored = cluster.server().edit(|records| records.len());
        node.send(add("a")).await.expect("added");
        // The cursor is written and not synced. The kernel may store it, and nothing else.
        host.sleep(SECOND / 10).await;
        let (files, path) = (cluster.host(0).files(), Path::new("/data/subscribers/mail.cursor"));
        files.open(path, Open::Write).expect("a cursor").sync().await.expect("synced");
        cluster.host(0).disk().crash_losing(Lost::All);
        cluster.power_cycle(0).await;
        drop(node);
        cluster.server().edit(|records| records.truncate(stored));
        let refused = Box::pin(start()).await.expect_err("it would skip the next event");
        assert!(refused.to_string().contains("has lost records"), "{refused}");
    });
}

#[test]
fn a_call_may_have_the_longest_deadline() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let _leader = start_node(&cluster, 0, Worker, &runs).await;
        let start = |number, kind| start_node(&cluster, number, kind, &runs);
        let nodes = [start(1, Worker).await, start(2, Api).await];
        for (before, node) in (0..).zip(&nodes) {
            assert_eq!(node.send(add("a")).deadline(Duration::MAX).await, Ok(before));
        }
    });
}

#[test]
fn a_node_without_a_data_directory_reads_the_whole_journal() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        for before in 0..2 {
            let node = worker_at(&cluster, 0, "node1", &runs).start().await.expect("it starts");
            assert_eq!(node.data_dir(), None);
            assert_eq!(node.send(add("a")).await, Ok(before));
            node.shutdown().await;
        }
    });
}

#[test]
fn of_two_processes_with_one_name_only_one_runs() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let first = worker_at(&cluster, 0, "node1", &runs).start().await.expect("it starts");
        let refused =
            worker_at(&cluster, 1, "node1", &runs).start().await.expect_err("the name is taken");
        assert!(refused.to_string().contains("node1 runs already"), "{refused}");
        assert_eq!(first.send(add("a")).await, Ok(0));

        cluster.host(0).pause();
        let second = worker_at(&cluster, 1, "node1", &runs)
            .start()
            .await
            .expect("the first does not answer");
        cluster.host(0).resume();
        let failed = catga_host::timeout(&*host, 30 * SECOND, first.failed()).await;
        let failed = failed.expect("the first stops, also without commands");
        assert!(failed.message().contains("another process has started as node1"), "{failed}");
        assert!(!first.health().ready);
        assert_eq!(fault(first.send(add("a")).await), failed);
        assert_eq!(second.send(add("a")).await, Ok(1));
    });
}

#[test]
fn a_newer_engine_version_waits_for_a_stopped_node_until_it_is_removed() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let start = async |number: usize, name: &str, version: u32| {
            let data = DataDir::new("/data").engine_version_max(version);
            worker_at(&cluster, number, name, &runs)
                .data_dir(data)
                .start()
                .await
                .expect("it starts")
        };
        let older = start(0, "node1", ENGINE_VERSION).await;
        let newer = start(1, "node2", HIGHEST_ENGINE_VERSION).await;
        host.sleep(3 * SECOND).await;
        older.shutdown().await;
        // This one has never seen the stopped node.
        let late = start(2, "node3", HIGHEST_ENGINE_VERSION).await;
        for leader in [&newer, &late] {
            late.cluster().lead(leader.name().as_str()).await.expect("it leads");
            host.sleep(15 * SECOND).await;
            let status = leader.cluster().status();
            assert_eq!((status.engine.active, status.sessions.len()), (ENGINE_VERSION, 3));
            assert_eq!(status.members[0].state, MemberState::Unreachable);
        }
        let refused = newer.cluster().remove("node3").await;
        assert!(matches!(refused, Err(MembershipError::Refused(_))), "it runs: {refused:?}");
        newer.cluster().remove("node1").await.expect("removed");
        let is_done = || {
            let status = late.cluster().status();
            status.engine.active == HIGHEST_ENGINE_VERSION && status.sessions.len() == 2
        };
        cluster.wait_until("the version is active and the session closed", is_done).await;
    });
}

#[test]
fn a_restore_ends_the_running_journal_and_new_nodes_get_the_state_of_the_backup() {
    run(1, async |host| {
        let (cluster, runs) = three_machines(&host);
        let first = start_node(&cluster, 0, Worker, &runs).await;
        let second = start_node(&cluster, 1, Api, &runs).await;
        assert_eq!(second.send(add("a")).key("kept").await, Ok(0));
        first.backup("/backups").await.expect("a backup");
        assert_eq!(second.send(add("a")).await, Ok(1));
        first.shutdown().await;

        let servers = cluster.connect(0, "operator").replace_journal(second.position().incarnation);
        let machine: Arc<dyn Host> = cluster.host(0).clone();
        restore_to_on(&machine, servers, "/backups", Which::Latest, "/restored", "node1")
            .await
            .expect("restored");
        let failed = catga_host::timeout(&*host, 30 * SECOND, second.failed()).await;
        assert!(failed.expect("it stops").message().contains("a restore has ended"));
        second.shutdown().await;
        let stale = worker_at(&cluster, 0, "node1", &runs).data_dir("/data").start().await;
        assert!(stale.expect_err("another incarnation").to_string().contains("empty directory"));

        let restored = worker_at(&cluster, 0, "node1", &runs).data_dir("/restored");
        let restored = restored.start().await.expect("it starts");
        let new = start_node(&cluster, 2, Worker, &runs).await;
        assert_eq!(new.send(add("a")).key("kept").await, Ok(0));
        assert_eq!(new.send(add("a")).await, Ok(1));
        assert_eq!(sum(&restored).await, 2);
    });
}

#[test]
fn nodes_that_have_begun_two_journals_report_each_other() {
    run(1, async |host| {
        let [right, wrong] = [1, 2].map(|seed| TestCluster::on_server(&host, seed, 2));
        let start = async |number: usize, of_store: &TestCluster| {
            let machine: Arc<dyn Host> = right.host(number).clone();
            let name = || catga::status::NodeName::new(catga_tests::name(number));
            let (store, _) = of_store.server().connect(&machine, name());
            let (_, courier) = right.server().connect(&machine, name());
            let builder = right.assign(number, Catga::builder());
            Box::pin(builder.servers(Servers::connected(store, courier)).start()).await
        };
        let first = start(0, &right).await.expect("it starts");
        right.server().isolate_from_peers(&first.name());
        let second = start(1, &wrong).await.expect("it sees no other node");
        right.heal();
        let reports = |node: &Node| node.health().degraded.concat().contains("on another journal");
        right.wait_until("both report it", || reports(&first) && reports(&second)).await;
    });
}
