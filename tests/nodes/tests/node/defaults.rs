//! The default limits take effect in a node whose program sets none. The clock is virtual.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;
use catga::status::SubscriberState;
use catga_tests::shop::*;
use tokio::time::{Instant, sleep};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "stall", reply = ())]
struct Stall;

/// Counts the runs of a handler that never ends, and of a subscriber that always fails.
struct Broken(Arc<AtomicU32>);

#[service]
impl Broken {
    async fn stall(&self, _cmd: Stall, _tx: &mut Tx) -> Answer<()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        pending().await
    }

    #[subscriber(name = "mail", each = "node", from = "start")]
    async fn mail(&self, _event: &OrderCreated) -> Result<(), String> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Err("the mail server is down".into())
    }
}

async fn start_broken() -> (Node, Arc<AtomicU32>) {
    let runs = Arc::new(AtomicU32::new(0));
    let broken = Broken(runs.clone());
    let builder = shop().service(|_| broken);
    (builder.start().await.expect("starts"), runs)
}

async fn stall(node: Node) -> Fault {
    node.send(Stall).await.expect_err("it never ends").fault().expect("a fault").clone()
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_after_10_seconds() {
    let (node, _) = start_broken().await;
    let start = Instant::now();
    assert_eq!(stall(node).await.code(), FaultCode::DeadlineBeforeStart);
    assert!((10_000..10_100).contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_node_runs_16384_commands_and_rejects_the_next_after_a_second() {
    let (node, runs) = start_broken().await;
    for _ in 0..16_384 {
        tokio::spawn(stall(node.clone()));
    }
    // The clock advances only when all tasks wait.
    sleep(Duration::from_millis(10)).await;
    assert_eq!(runs.load(Ordering::Relaxed), 16_384);
    let start = Instant::now();
    let fault = stall(node).await;
    assert_eq!(fault.code(), FaultCode::Overloaded);
    assert!(fault.message().contains("`limits.in_flight`"), "{fault}");
    assert!(fault.retry_after().is_some(), "without it, each such command would log a warning");
    assert_eq!((start.elapsed().as_secs(), runs.load(Ordering::Relaxed)), (1, 16_384));
}

#[tokio::test(start_paused = true)]
async fn a_delivery_is_attempted_10_times() {
    let (node, runs) = start_broken().await;
    node.send(CreateOrder::for_customer("ann")).await.expect("created");
    let start = Instant::now();
    while !matches!(node.subscribers()[0].state, SubscriberState::Paused { .. }) {
        assert!(start.elapsed() < Duration::from_hours(1), "the subscriber does not pause");
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(runs.load(Ordering::Relaxed), 10);
}
