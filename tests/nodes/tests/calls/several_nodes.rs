//! Jobs without a `Tx` on a callee of three nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use catga::Builder;
use catga::resilience::Retry;
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::{TestCluster, ms};

use crate::fixture::*;

/// The first `failures` attempts fail.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bank.wire")]
struct Wire {
    failures: u32,
    takes: Duration,
}

contract! { BankApi: Wire }

#[derive(Default)]
struct Runs {
    begun: AtomicU32,
    ended: AtomicU32,
    have_overlapped: AtomicBool,
    last_node: AtomicU32,
}

struct Bank(u32, Arc<Runs>);

#[service]
impl Bank {
    async fn wire(&self, Wire { failures, takes }: Wire) -> Answer<()> {
        let Self(node, runs) = self;
        let earlier = runs.begun.fetch_add(1, Relaxed);
        runs.have_overlapped.fetch_or(earlier != runs.ended.load(Relaxed), Relaxed);
        runs.last_node.store(*node, Relaxed);
        tokio::time::sleep(takes).await;
        runs.ended.fetch_add(1, Relaxed);
        if earlier < failures { Err(Fault::internal("no connection").into()) } else { Ok(()) }
    }
}

/// Makes at most this number of attempts.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.pay")]
struct Pay(Wire, u32);

struct Desk;

#[service]
impl Desk {
    async fn pay(&self, Pay(wire, attempts): Pay, saga: &Saga) -> Answer<()> {
        saga.send(wire).retry(Retry::new(attempts, ms(100))).await
    }
}

struct World {
    host: Arc<VirtualHost>,
    calls: MemoryCalls,
    runs: Arc<Runs>,
    cluster: TestCluster,
    banks: Vec<Node>,
    desk: Node,
}

impl World {
    async fn start(host: &Arc<VirtualHost>, nodes: usize) -> Self {
        let (calls, cluster) = (MemoryCalls::new(), TestCluster::on_raft(host, host.seed(), nodes));
        let import = Import::new("bank", calls.of("desk")).contract::<BankApi>();
        let desk = Catga::builder().host(host.clone()).service(|_| Desk).import(import);
        let desk = Box::pin(desk.start()).await.expect("it starts");
        let (runs, banks) = Default::default();
        let mut world = Self { host: host.clone(), calls, runs, cluster, banks, desk };
        world.banks = match nodes {
            1 => vec![world.cluster.start_alone(0, world.bank(0)).await.expect("it starts")],
            _ => world.cluster.start_all(|it| world.bank(it)).await.into(),
        };
        host.sleep(2 * SECOND).await;
        world
    }

    fn bank(&self, node: usize) -> Builder {
        let bank = Bank(node as u32, self.runs.clone());
        let export = Export::new().contract::<BankApi>().caller("desk");
        let mut limits = catga::Limits::default();
        (limits.attempt_timeout, limits.deadline) = (15 * SECOND, 5 * SECOND);
        Catga::builder().limits(limits).service(|_| bank).export(export.over(self.calls.of("bank")))
    }

    /// Returns whether the step has succeeded, the runs of its handler, and its time.
    async fn pay(&self, wire: Wire, attempts: u32) -> (bool, u32, Duration) {
        let began = self.host.now();
        let answer = self.desk.send(Pay(wire, attempts)).deadline(10 * MINUTE).await;
        (answer.is_ok(), self.runs.begun.load(Relaxed), self.host.now() - began)
    }

    async fn node_at_work(&self) -> usize {
        self.cluster.wait_until("an attempt", || self.runs.begun.load(Relaxed) > 0).await;
        self.runs.last_node.load(Relaxed) as usize
    }
}

#[test]
fn retries_and_withdrawals_take_about_as_long_as_on_one_node() {
    // The last handler fails after its caller has stopped waiting.
    for (failures, attempts, takes) in [(1, 9, 100), (4, 9, 300), (9, 2, 100), (9, 1, 11_000)] {
        run(1, async |host| {
            let wire = || Wire { failures, takes: ms(takes) };
            let (.., on_one) = World::start(&host, 1).await.pay(wire(), attempts).await;
            let (is_paid, runs, time) = World::start(&host, 3).await.pay(wire(), attempts).await;
            assert_eq!((is_paid, runs), (failures < attempts, attempts.min(failures + 1)));
            assert!(time <= on_one * 3 / 2, "{time:?}, and {on_one:?} on one node");
        });
    }
}

#[test]
fn doubled_requests_do_not_overlap_while_the_nodes_reach_each_other() {
    for (seed, delay) in [(1, ms(2)), (2, SECOND)] {
        run(seed, async |host| {
            let world = World::start(&host, 3).await;
            let faults = CallFaults { doubled: 1.0, delay, ..CallFaults::default() };
            world.calls.disturb(host.clone(), faults);
            let (is_paid, runs, _) = world.pay(Wire { failures: 5, takes: ms(300) }, 9).await;
            assert_eq!((is_paid, runs), (true, 6));
            assert!(!world.runs.have_overlapped.load(Relaxed));
        });
    }
}

#[test]
fn a_node_that_shuts_down_keeps_the_attempt_that_it_runs() {
    run(1, async |host| {
        let world = World::start(&host, 3).await;
        let stop = async { world.banks[world.node_at_work().await].shutdown().await };
        let ((is_paid, runs, _), _) =
            tokio::join!(world.pay(Wire { failures: 0, takes: 8 * SECOND }, 9), stop);
        assert_eq!((is_paid, runs), (true, 1));
    });
}

#[test]
fn another_node_goes_on_after_a_shutdown() {
    run(1, async |host| {
        let world = World::start(&host, 3).await;
        let stop = async { world.banks[world.node_at_work().await].shutdown().await };
        let ((is_paid, _, time), _) =
            tokio::join!(world.pay(Wire { failures: 1, takes: SECOND }, 9), stop);
        assert!(is_paid && time < 3 * SECOND, "{time:?}");
    });
}

#[test]
fn the_job_of_a_killed_node_goes_on_within_seconds() {
    for returns in [true, false] {
        run(1, async |host| {
            let world = World::start(&host, 3).await;
            let kill = async {
                let node = world.node_at_work().await;
                world.cluster.power_cycle(node).await;
                if returns { Some(world.cluster.start(node, world.bank(node)).await) } else { None }
            };
            let ((is_paid, _, time), _) =
                tokio::join!(world.pay(Wire { failures: 0, takes: SECOND }, 9), kill);
            assert!(is_paid && time < 10 * SECOND, "{time:?}");
        });
    }
}
