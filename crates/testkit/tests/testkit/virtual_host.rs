//! Nodes on simulated machines: time, random numbers and crashes.

use std::sync::Arc;
use std::time::Duration;

use catga::Limits;
use catga::errors::Outcome;
use catga::host::{Host, TaskEnd};
use catga::prelude::*;
use catga_testkit::{VirtualHost, time};

use crate::orders::*;

const HOUR: Duration = Duration::from_secs(60 * 60);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

async fn start(host: &Arc<VirtualHost>) -> Node {
    let builder = Catga::builder().host(host.clone()).service(|_| OrderCommands);
    builder
        .service(|wiring| BookQueries { book: wiring.projection() })
        .start()
        .await
        .expect("starts")
}

async fn count(node: &Node, customer: &str) -> usize {
    let get = GetOpenOrders { customer: customer.into() };
    node.ask(get).after(node.position()).await.expect("an answer").len()
}

/// Runs a node for a while, and returns everything that can be observed.
fn trace(seed: u64) -> Vec<String> {
    catga_testkit::run(seed, async |host| {
        let node = start(&host).await;
        let mut trace = Vec::new();
        for _ in 0..20 {
            let wait = Duration::from_millis(host.random() % 10_000);
            host.advance(wait).await;
            let replied = node.send(create("ann")).reported().await;
            trace.push(format!("{:?} {:?} {replied:?}", host.now(), node.rolling_hash()));
        }
        trace.push(format!("{:?}", host.trace()));
        trace
    })
}

#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(trace(7), trace(7));
    assert_ne!(trace(7), trace(8));
}

#[test]
fn a_node_works_when_the_wall_clock_goes_backwards() {
    catga_testkit::run(1, async |host| {
        let node = start(&host).await;
        let before = node.send(create("ann")).key("k").await.expect("created");
        host.step_wall_back(365 * DAY);
        let after = node.send(create("ann")).await.expect("created");
        assert_eq!(after.created_at, time("2025-01-01T00:00:00Z"), "the origin's wall time");
        assert_ne!(before.order_id, after.order_id);
        assert_eq!(node.send(create("ann")).key("k").await, Ok(before));
        assert_eq!(count(&node, "ann").await, 2);
    });
}

#[test]
fn a_key_expires_by_the_time_of_the_journal() {
    catga_testkit::run(1, async |host| {
        let node = start(&host).await;
        let first = node.send(create("ann")).key("k").await.expect("created");
        host.step_wall(365 * DAY);
        node.send(create("bob")).await.expect("created");
        assert_eq!(
            node.send(create("ann")).key("k").await.as_ref(),
            Ok(&first),
            "only the wall clock"
        );
        host.advance(DAY - HOUR).await;
        node.send(create("bob")).await.expect("created");
        assert_eq!(node.send(create("ann")).key("k").await.as_ref(), Ok(&first), "not a day yet");
        host.step_wall_back(2 * 365 * DAY);
        host.advance(HOUR).await;
        // The time of the journal is in its entries.
        node.send(create("bob")).await.expect("created");
        let second = node.send(create("ann")).key("k").await.expect("created anew");
        assert_ne!(second.order_id, first.order_id);
        assert_eq!(count(&node, "ann").await, 2);
        assert_eq!(node.send(create("ann")).key("k").await, Ok(second), "kept for a day again");
    });
}

#[test]
fn a_message_id_outlives_its_key() {
    catga_testkit::run(1, async |host| {
        let node = start(&host).await;
        let first = node.send(create("ann")).key("k").reported().await;
        let id = first.report.expect("reported").message_id;
        host.advance(3 * DAY).await;
        node.send(create("bob")).await.expect("created");
        assert_eq!(node.send(create("ann")).id(id).await, first.answer);
        assert_eq!(count(&node, "ann").await, 1);
    });
}

#[test]
fn a_crash_ends_all_tasks_and_fails_pending_calls() {
    catga_testkit::run(1, async |host| {
        let node = start(&host).await;
        assert!(host.tasks().contains(&"journal-batcher"), "{:?}", host.tasks());
        let held = Arc::new(());
        let holder = held.clone();
        let task = host.spawn(
            "holder",
            Box::pin(async move {
                let _held = holder;
                std::future::pending::<()>().await;
            }),
        );
        host.crash().await;
        assert_eq!(host.tasks(), [""; 0]);
        assert_eq!(task.await, TaskEnd::Aborted);
        assert_eq!(Arc::strong_count(&held), 1, "what it held is dropped");
        let failure = node.send(create("ann")).await.expect_err("no task commits it");
        let fault = failure.fault().expect("a fault");
        assert_eq!(fault.outcome(), Outcome::NotExecuted, "{fault}");
        assert!(host.now() <= Limits::default().deadline, "{:?}", host.now());
        // A new node on the same machine has an empty memory.
        let node = start(&host).await;
        node.send(create("ann")).await.expect("created");
        assert_eq!(count(&node, "ann").await, 1);
    });
}

#[test]
fn a_node_that_is_dropped_or_shut_down_leaves_no_task() {
    catga_testkit::run(1, async |host| {
        for shut_down in [false, true] {
            let node = start(&host).await;
            node.send(create("ann")).await.expect("created");
            assert!(!host.tasks().is_empty());
            if shut_down {
                assert!(node.shutdown().await);
            }
            drop(node);
            host.advance(Duration::from_secs(1)).await;
            assert_eq!(host.tasks(), Vec::<&str>::new(), "shut down: {shut_down}");
        }
    });
}
