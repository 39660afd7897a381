//! Subscribers, sends, schedules and sagas run on a node that has them, also if the leader does not.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::shop::{AddLater, AddTwice, Look, Runs, add, sum, worker};
use catga_tests::{NAMES, TestCluster, leader};
use futures_util::future::join;

use crate::backends::shared::Kind::{Api, Worker};
use crate::backends::shared::{SECOND, start, start_node};

/// Starts the cluster, and waits until a node owns the agenda.
async fn start_with_agenda(
    host: &Arc<VirtualHost>,
    kinds: [crate::backends::shared::Kind; 3],
) -> (TestCluster, [Node; 3], Runs) {
    let started = start(host, kinds).await;
    host.sleep(2 * SECOND).await;
    started
}

#[test]
fn one_worker_owns_a_subscriber_and_another_takes_over() {
    run(1, async |host| {
        let (cluster, nodes, runs) = start(&host, [Api, Worker, Worker]).await;
        nodes[0].send(add("a")).await.expect("added");
        host.sleep(5 * SECOND).await;
        cluster.kill(1).await;
        nodes[0].send(add("a")).await.expect("added");
        host.sleep(5 * SECOND).await;
        assert_eq!(runs.of("audit"), ["node2", "node3"]);
    });
}

#[test]
fn a_send_and_a_saga_complete_although_their_owner_dies() {
    run(1, async |host| {
        let (cluster, nodes, runs) = start_with_agenda(&host, [Api, Worker, Worker]).await;
        nodes[0].send(AddLater(0)).await.expect("sent");
        nodes[0].send(AddLater(5)).await.expect("sent");
        let crash = async {
            host.sleep(SECOND / 2).await;
            cluster.kill(1).await;
        };
        assert_eq!(join(nodes[0].send(AddTwice), crash).await.0, Ok(1));
        assert_eq!(sum(&nodes[0]).await, 3);
        host.sleep(5 * SECOND).await;
        assert_eq!(sum(&nodes[0]).await, 4);
        assert_eq!(runs.of("add"), ["node2", "node2", "node3", "node3"]);
        assert_eq!(nodes[0].health().degraded, [""; 0]);
    });
}

#[test]
fn a_node_without_handlers_is_healthy_when_it_starts_beside_open_jobs() {
    run(1, async |host| {
        let (cluster, [first, _second, third], runs) = start_with_agenda(&host, [Worker; 3]).await;
        first.send(AddLater(60)).await.expect("sent");
        third.shutdown().await;
        let node = start_node(&cluster, 2, Api, &runs).await;
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn a_delay_counts_from_the_time_of_the_leader() {
    run(1, async |host| {
        let (cluster, nodes, _) = start_with_agenda(&host, [Worker; 3]).await;
        // The follower applies the last entry a minute late, which sets its journal time back.
        cluster.log().set_lagging(1, true);
        nodes[0].send(Look { work_ms: 0 }).await.expect("recorded");
        host.sleep(60 * SECOND).await;
        cluster.log().set_lagging(1, false);
        nodes[1].send(AddLater(30)).await.expect("sent");
        host.sleep(29 * SECOND).await;
        assert_eq!(sum(&nodes[0]).await, 0);
        host.sleep(2 * SECOND).await;
        assert_eq!(sum(&nodes[0]).await, 1);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "alarm.ring")]
struct Ring {
    is_later: bool,
}

/// Notes the times of the test at which its handler runs.
struct Alarm(Arc<VirtualHost>, Arc<Mutex<Vec<Duration>>>);

#[service]
impl Alarm {
    async fn ring(&self, cmd: Ring, tx: &mut Tx) -> Answer<()> {
        self.1.lock().expect("not poisoned").push(self.0.now());
        if cmd.is_later {
            tx.send(Ring { is_later: false }).after(SECOND);
        }
        Ok(())
    }
}

#[test]
fn a_delay_at_a_follower_is_not_shortened_by_a_slow_link() {
    run(1, async |host| {
        let (cluster, times) = (TestCluster::on_raft(&host, 1, 3), Arc::default());
        let builder = |_| {
            let alarm = Alarm(Arc::clone(&host), Arc::clone(&times));
            Catga::builder().service(|_| alarm).balanced()
        };
        let nodes = cluster.start_all(builder).await;
        cluster.network().set_latency(SECOND / 50..=SECOND / 50);
        host.sleep(5 * SECOND).await;
        nodes[(leader(&nodes) + 1) % 3].send(Ring { is_later: true }).await.expect("sent");
        host.sleep(2 * SECOND).await;
        let [set, rung] = times.lock().expect("not poisoned")[..] else { panic!("{times:?}") };
        assert!(rung >= set + SECOND, "it has rung after {:?}", rung - set);
    });
}

#[test]
fn a_schedule_fires_once_on_one_of_the_workers() {
    run(1, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        let mut nodes = vec![start_node(&cluster, 0, Api, &runs).await];
        for number in [1, 2] {
            let builder = worker(NAMES[number], &runs).balanced();
            let builder = builder.schedule("minutely", "* * * * *", || add("scheduled"));
            nodes.push(cluster.start(number, builder).await);
        }
        host.sleep(150 * SECOND).await;
        assert_eq!(runs.of("add"), ["node2", "node2"]);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "other.saga")]
struct OtherSaga;

struct Other;

#[service]
impl Other {
    async fn run(&self, _cmd: OtherSaga, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn a_node_whose_sagas_no_single_owner_could_run_does_not_start() {
    run(1, async |host| {
        let (cluster, runs) = (TestCluster::in_memory(&host), Runs::default());
        let _worker = start_node(&cluster, 0, Worker, &runs).await;
        let started = cluster.try_start(1, Catga::builder().service(|_| Other).balanced()).await;
        let error = started.expect_err("the sagas differ").to_string();
        assert!(error.contains("other.saga") && error.contains("node1 has other sagas"), "{error}");
    });
}
