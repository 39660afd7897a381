//! Whole nodes on simulated machines, with a simulated server.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::tools::{Which, restore_to_on};
use catga::{Builder, DataDir, ENGINE_VERSION, FaultCode, MemberState, MembershipError, Servers};
use catga_host::{Host, Open};
use catga_testkit::disk::Lost;
use catga_testkit::{VirtualHost, run};
use catga_tests::fault;
use catga_tests::machines::{Machines, name};
use catga_tests::tallies::Grown;
use futures_util::future::join;

use crate::tallies::{AddLater, AddTwice, Runs, SECOND, add, api, contend, sum, worker};

struct Rig {
    machines: Machines,
    runs: Runs,
}

impl Rig {
    fn new(host: &Arc<VirtualHost>) -> Self {
        Self { machines: Machines::with_server(host, 1, 3), runs: Runs::default() }
    }

    fn host(&self, machine: usize) -> Arc<dyn Host> {
        self.machines.host(machine).clone()
    }

    fn worker(&self, machine: usize, name: &str) -> Builder<Servers> {
        let builder = worker(Catga::builder(), self.host(machine), name, &self.runs);
        builder.servers(self.machines.connect(machine, name))
    }

    async fn start_worker(&self, machine: usize, data: impl Into<DataDir>) -> Node {
        let builder = self.worker(machine, &name(machine)).data_dir(data);
        Box::pin(builder.start()).await.expect("a worker starts")
    }

    async fn start_api(&self, machine: usize) -> Node {
        let builder = api(Catga::builder(), self.host(machine), &name(machine)).data_dir("/data");
        let builder = builder.servers(self.machines.connect(machine, &name(machine)));
        Box::pin(builder.start()).await.expect("a node without handlers starts")
    }
}

#[test]
fn commands_count_once_on_all_nodes_although_a_worker_and_the_leader_die() {
    run(1, async |host| {
        let rig = Rig::new(&host);
        let leader = rig.start_worker(0, "/data").await;
        let (other, api) = (rig.start_worker(1, "/data").await, rig.start_api(2).await);
        assert!(leader.cluster().status().is_leader);
        assert!(leader.data_dir().is_some() && api.data_dir().is_some(), "in either order");
        let kill = async {
            rig.machines.wait_until("some have run", || rig.runs.of("add").len() > 100).await;
            rig.machines.power_cycle(0).await;
        };
        join(contend(&[&api, &other], 4), kill).await;
        drop(leader);
        let restarted = rig.start_worker(0, "/data").await;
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
        let rig = Rig::new(&host);
        let _leader = rig.start_worker(0, "/data").await;
        let nodes = [rig.start_worker(1, "/data").await, rig.start_api(2).await];
        assert_eq!(nodes[0].send(add("a")).key("once").await, Ok(0));
        host.sleep(SECOND).await;
        for node in &nodes {
            rig.machines.server().isolate(&node.name());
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
        let rig = Rig::new(&host);
        let leader = rig.start_api(0).await;
        let workers = [rig.start_worker(1, "/data").await, rig.start_worker(2, "/data").await];
        let add_later = async || {
            host.sleep(15 * SECOND).await;
            leader.send(AddLater(1)).await.expect("a worker with the store runs it");
            host.sleep(5 * SECOND).await;
        };
        add_later().await;
        rig.machines.server().isolate_from_store(&workers[0].name());
        add_later().await;
        rig.machines.server().heal();
        add_later().await;
        for duty in ["add", "audit"] {
            assert_eq!(rig.runs.of(duty), ["node2", "node3", "node2"], "{duty}");
        }
    });
}

#[test]
fn a_single_node_takes_up_its_duties_again_when_the_store_is_back() {
    run(1, async |host| {
        let rig = Rig::new(&host);
        let node = rig.start_worker(0, "/data").await;
        node.send(AddLater(10)).await.expect("sent");
        rig.machines.server().isolate_from_store(&node.name());
        host.sleep(20 * SECOND).await;
        rig.machines.server().heal();
        host.sleep(20 * SECOND).await;
        assert_eq!((sum(&node).await, rig.runs.of("audit").len()), (1, 1));
    });
}

#[test]
fn a_node_does_not_start_with_a_cursor_behind_effects_that_a_power_failure_has_lost() {
    struct Mailer;

    #[service]
    impl Mailer {
        #[subscriber(name = "mail", each = "node", from = "start")]
        async fn mail(&self, _event: &Grown) -> Result<(), String> {
            Ok(())
        }
    }

    run(1, async |host| {
        let rig = Rig::new(&host);
        let start = || rig.worker(0, "node1").service(|_| Mailer).data_dir("/data").start();
        let node = Box::pin(start()).await.expect("it starts");
        host.sleep(5 * SECOND).await;
        let stored = rig.machines.server().edit(|records| records.len());
        node.send(add("a")).await.expect("added");
        // The cursor is written and not synced. The kernel may store it, and nothing else.
        host.sleep(SECOND / 10).await;
        let (files, path) = (rig.host(0).files(), Path::new("/data/subscribers/mail.cursor"));
        files.open(path, Open::Write).expect("a cursor").sync().await.expect("synced");
        rig.machines.host(0).disk().crash_losing(Lost::All);
        rig.machines.power_cycle(0).await;
        drop(node);
        rig.machines.server().edit(|records| records.truncate(stored));
        let refused = Box::pin(start()).await.expect_err("it would skip the next event");
        assert!(refused.to_string().contains("has lost records"), "{refused}");
    });
}

#[test]
fn a_call_may_have_the_longest_deadline() {
    run(1, async |host| {
        let rig = Rig::new(&host);
        let _leader = rig.start_worker(0, "/data").await;
        let nodes = [rig.start_worker(1, "/data").await, rig.start_api(2).await];
        for (before, node) in (0..).zip(&nodes) {
            assert_eq!(node.send(add("a")).deadline(Duration::MAX).await, Ok(before));
        }
    });
}

#[test]
fn a_node_without_a_data_directory_reads_the_whole_journal() {
    run(1, async |host| {
        let rig = Rig::new(&host);
        for before in 0..2 {
            let node = rig.worker(0, "node1").start().await.expect("it starts");
            assert_eq!(node.data_dir(), None);
            assert_eq!(node.send(add("a")).await, Ok(before));
            node.shutdown().await;
        }
    });
}

#[test]
fn of_two_processes_with_one_name_only_one_runs() {
    run(1, async |host| {
        let rig = Rig::new(&host);
        let first = rig.worker(0, "node1").start().await.expect("it starts");
        let refused = rig.worker(1, "node1").start().await.expect_err("the name is taken");
        assert!(refused.to_string().contains("node1 runs already"), "{refused}");
        assert_eq!(first.send(add("a")).await, Ok(0));

        rig.machines.host(0).pause();
        let second = rig.worker(1, "node1").start().await.expect("the first does not answer");
        rig.machines.host(0).resume();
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
        let rig = Rig::new(&host);
        let former = ENGINE_VERSION - 1;
        let older = rig.start_worker(0, DataDir::new("/data").engine_version_max(former)).await;
        let newer = rig.start_worker(1, "/data").await;
        host.sleep(3 * SECOND).await;
        older.shutdown().await;
        // This one has never seen the stopped node.
        let late = rig.start_worker(2, "/data").await;
        for leader in [&newer, &late] {
            late.cluster().lead(leader.name().as_str()).await.expect("it leads");
            host.sleep(15 * SECOND).await;
            let status = leader.cluster().status();
            assert_eq!((status.engine.active, status.sessions.len()), (former, 3));
            assert_eq!(status.members[0].state, MemberState::Unreachable);
        }
        let refused = newer.cluster().remove("node3").await;
        assert!(matches!(refused, Err(MembershipError::Refused(_))), "it runs: {refused:?}");
        newer.cluster().remove("node1").await.expect("removed");
        let is_done = || {
            let status = late.cluster().status();
            status.engine.active == ENGINE_VERSION && status.sessions.len() == 2
        };
        rig.machines.wait_until("the version is active and the session closed", is_done).await;
    });
}

#[test]
fn a_restore_ends_the_running_journal_and_new_nodes_get_the_state_of_the_backup() {
    run(1, async |host| {
        let rig = Rig::new(&host);
        let (first, second) = (rig.start_worker(0, "/data").await, rig.start_api(1).await);
        assert_eq!(second.send(add("a")).key("kept").await, Ok(0));
        first.backup("/backups").await.expect("a backup");
        assert_eq!(second.send(add("a")).await, Ok(1));
        first.shutdown().await;

        let servers = rig.machines.connect(0, "operator");
        restore_to_on(&rig.host(0), servers, "/backups", Which::Latest, "/restored", "node1")
            .await
            .expect("restored");
        let failed = catga_host::timeout(&*host, 30 * SECOND, second.failed()).await;
        assert!(failed.expect("it stops").message().contains("a restore has ended"));
        second.shutdown().await;
        let stale = rig.worker(0, "node1").data_dir("/data").start().await;
        assert!(stale.expect_err("another incarnation").to_string().contains("empty directory"));

        let restored = rig.start_worker(0, "/restored").await;
        let new = rig.start_worker(2, "/data").await;
        assert_eq!(new.send(add("a")).key("kept").await, Ok(0));
        assert_eq!(new.send(add("a")).await, Ok(1));
        assert_eq!(sum(&restored).await, 2);
    });
}
