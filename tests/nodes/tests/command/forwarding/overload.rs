//! An overloaded node rejects at once the commands that it would reach too late.

use std::sync::Arc;
use std::time::Duration;

use catga::errors::Outcome;
use catga::prelude::*;
use catga::{FaultCode, Limits};
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::{NAMES, TestCluster, fault};
use catga_vocabulary::CallSite;
use futures_util::future::join_all;
use tokio::sync::Semaphore;

/// The commands that the workers complete in a second.
const CAPACITY: u32 = 200;

const TICK: Duration = Duration::from_millis(50);

const SECOND: Duration = Duration::from_secs(1);

/// By this time an overloaded node has ended the commands that it admitted before it had evidence.
const SETTLED: Duration = Duration::from_secs(7);

#[derive(Clone, Copy, Command, Serialize, Deserialize)]
#[command(name = "work.do")]
enum Work {
    /// Needs a worker for a tick.
    Shared,
    /// Waits this many milliseconds for another system.
    Wait(u64),
}

/// A saga that sleeps this many seconds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "work.plan")]
struct Plan {
    seconds: u64,
}

struct Workers {
    host: Arc<VirtualHost>,
    free: Semaphore,
}

#[service]
impl Workers {
    async fn work(&self, cmd: Work, _tx: &mut Tx) -> Answer<()> {
        let (_worker, time) = match cmd {
            Work::Shared => (self.free.acquire().await.ok(), TICK),
            Work::Wait(ms) => (None, Duration::from_millis(ms)),
        };
        self.host.sleep(time).await;
        Ok(())
    }

    async fn plan(&self, cmd: Plan, saga: &Saga) -> Answer<()> {
        saga.sleep(Duration::from_secs(cmd.seconds)).await;
        Ok(())
    }
}

#[derive(Debug, PartialEq)]
struct Failed {
    /// The time from the first command to this one.
    sent: Duration,
    took: Duration,
    fault: Fault,
}

/// Offers load to nodes.
struct LoadTest {
    host: Arc<VirtualHost>,
    cluster: TestCluster,
    nodes: [Node; 3],
}

/// Limits that few commands reach.
fn small(_name: &str, limits: &mut Limits) {
    (limits.free_backlog, limits.deadline) = (100, 2 * SECOND);
}

impl LoadTest {
    async fn start(host: Arc<VirtualHost>, limits: impl Fn(&str, &mut Limits)) -> Self {
        let cluster = TestCluster::in_memory(&host);
        let builder = |number| {
            let mut own = Limits::default();
            limits(NAMES[number], &mut own);
            let workers = Workers { host: host.clone(), free: Semaphore::new(10) };
            Catga::builder().limits(own).service(|_| workers)
        };
        let nodes = cluster.start_all(builder).await;
        Self { host, cluster, nodes }
    }

    /// Sends `rate` commands a second to a node. Returns those that fail.
    async fn offer(&self, node: usize, work: Work, rate: u32, seconds: u32) -> Vec<Failed> {
        let mut calls = Vec::new();
        for tick in 0..20 * seconds {
            while (calls.len() as u32) < (tick + 1) * rate / 20 {
                let (node, host) = (self.nodes[node].clone(), self.host.clone());
                calls.push(tokio::spawn(async move {
                    let start = host.now();
                    let answer = node.send(work).await;
                    let (sent, took) = (TICK * tick, host.now() - start);
                    answer.is_err().then(|| Failed { sent, took, fault: fault(answer) })
                }));
            }
            self.host.sleep(TICK).await;
        }
        join_all(calls).await.into_iter().filter_map(|call| call.expect("no panic")).collect()
    }

    /// Offers four times the capacity, and runs `probe` once the node has settled. Checks that each later command is
    /// done or rejected at once.
    async fn overload(&self, node: usize, seconds: u32, probe: impl Future<Output = ()>) {
        let (mut failed, ()) =
            tokio::join!(self.offer(node, Work::Shared, 4 * CAPACITY, seconds), async {
                self.host.sleep(SETTLED).await;
                probe.await;
            });
        failed.retain(|it| it.sent >= SETTLED);
        for Failed { fault, took, .. } in &failed {
            let kind = (fault.code(), fault.outcome());
            assert_eq!(kind, (FaultCode::Overloaded, Outcome::NotExecuted), "{fault}");
            assert!(*took < TICK && fault.retry_after().is_some(), "{took:?}: {fault}");
        }
        let capacity = f64::from(CAPACITY) * (SECOND * seconds - SETTLED).as_secs_f64();
        let goodput = 4.0 - failed.len() as f64 / capacity;
        assert!(goodput > 0.9, "{goodput}");
    }

    /// Checks that an overloaded node rejects a new key, and answers the retry of a command that it has admitted.
    async fn retry(&self, node: usize) {
        let send =
            |key, deadline| self.nodes[node].send(Work::Wait(200)).key(key).deadline(deadline);
        tokio::join!(async { assert_eq!(send("known", 100 * SECOND).await, Ok(())) }, async {
            self.host.sleep(TICK).await;
            assert_eq!(fault(send("new", SECOND).await).code(), FaultCode::Overloaded);
            assert_eq!(send("known", SECOND).await, Ok(()), "while it runs");
        });
        assert_eq!(send("known", SECOND).await, Ok(()), "when it is recorded");
    }
}

#[test]
fn overloaded_node_keeps_its_pace_and_rejects_the_rest_at_once() {
    catga_testkit::run(1, async |host| {
        let test = LoadTest::start(host, small).await;
        // Longer than the time after which the node decides again.
        test.overload(0, 17, test.retry(0)).await;
    });
}

#[test]
fn overloaded_follower_passes_retries() {
    catga_testkit::run(5, async |host| {
        let limits = |name: &str, limits: &mut Limits| {
            small(name, limits);
            if name == "node1" {
                limits.free_backlog = 0;
            }
        };
        let test = LoadTest::start(host, limits).await;
        test.overload(1, 9, test.retry(1)).await;
    });
}

#[test]
fn overloaded_node_rejects_only_new_sagas() {
    catga_testkit::run(6, async |host| {
        let mut limits = Limits::default();
        small("", &mut limits);
        let workers = Workers { host: host.clone(), free: Semaphore::new(10) };
        let builder = Catga::builder().host(host.clone()).limits(limits);
        let node = builder.service(|_| workers).start().await.expect("it starts");
        let (cluster, nodes) =
            (TestCluster::in_memory(&host), std::array::from_fn(|_| node.clone()));
        let test = LoadTest { host, cluster, nodes };
        let call =
            |key, seconds| test.nodes[0].send(Plan { seconds }).key(key).deadline(SECOND / 2);
        assert_eq!(call("finished", 0).deadline(10 * SECOND).await, Ok(()));
        assert_eq!(fault(call("running", 100).await).code(), FaultCode::SagaRunning);
        let probe = async {
            assert_eq!(fault(call("new", 0).await).code(), FaultCode::Overloaded);
            assert_eq!(call("finished", 0).await, Ok(()));
            assert_eq!(fault(call("running", 100).await).code(), FaultCode::SagaRunning);
        };
        test.overload(0, 9, probe).await;
    });
}

#[test]
fn leader_rejects_forwarded_commands_of_callers_that_would_get_no_permit() {
    catga_testkit::run(2, async |host| {
        // The follower forwards all commands.
        let limits = |name: &str, limits: &mut Limits| match name {
            "node1" => (limits.in_flight, limits.free_backlog) = (100, 100),
            _ => limits.free_backlog = 0,
        };
        let test = LoadTest::start(host, limits).await;
        let send = async || test.nodes[1].send(Work::Wait(1)).deadline(SECOND).await;
        let probe = async {
            assert_eq!(fault(send().await).code(), FaultCode::Overloaded);
            assert_eq!(CallSite::Attempt.scope(send()).await, (Ok(()), None));
        };
        test.overload(1, 9, probe).await;
    });
}

#[test]
fn fast_command_passes_slow_ones_that_share_no_bottleneck() {
    catga_testkit::run(3, async |host| {
        let test = LoadTest::start(host, |_, _| {}).await;
        let (failed, ()) = tokio::join!(test.offer(0, Work::Wait(2000), 550, 5), async {
            test.host.sleep(Duration::from_millis(4525)).await;
            assert_eq!(test.nodes[0].send(Work::Wait(1)).deadline(SECOND).await, Ok(()));
        });
        assert_eq!(failed.first(), None);
    });
}

#[test]
fn slow_commands_that_end_in_time_are_not_rejected() {
    catga_testkit::run(7, async |host| {
        let test = LoadTest::start(host, |_, _| {}).await;
        assert_eq!(test.offer(0, Work::Wait(6000), 250, 10).await.first(), None);
    });
}

#[test]
fn rejections_of_slow_commands_end_after_an_outage() {
    catga_testkit::run(8, async |host| {
        let test = LoadTest::start(host, small).await;
        let (failed, _) = tokio::join!(test.offer(0, Work::Wait(1200), 120, 20), async {
            test.host.sleep(2 * SECOND).await;
            test.offer(0, Work::Wait(5000), 120, 1).await
        });
        let last = failed.last().expect("the late commands are evidence");
        assert!(last.sent < 16 * SECOND, "{last:?}");
    });
}

#[test]
fn commands_wait_for_an_election_whatever_the_backlog() {
    catga_testkit::run(4, async |host| {
        let test = LoadTest::start(host, small).await;
        test.overload(0, 8, async {}).await;
        test.cluster.log().elect(None);
        let (failed, ()) = tokio::join!(test.offer(0, Work::Wait(1), 400, 1), async {
            test.host.sleep(SECOND + TICK).await;
            test.cluster.log().elect(Some(0));
        });
        assert_eq!(failed.first(), None);
    });
}
