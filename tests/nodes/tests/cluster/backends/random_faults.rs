//! Balanced execution under lost calls, unknown appends, lagging nodes and changing leaders.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga::errors::Outcome;
use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_tests::shared_log::UnknownAppend;
use catga_tests::shop::{Look, add, sum};
use futures_util::future::{join, join_all};

use crate::backends::shared::Kind::{self, Api, Unbalanced, Worker};
use crate::backends::shared::start;

#[test]
fn each_command_counts_once_and_sees_all_that_was_acknowledged() {
    let clusters =
        [[Worker; 3], [Api, Worker, Worker], [Api, Api, Worker], [Unbalanced, Worker, Worker]];
    for seed in 0..by_tier(12, 32) {
        let kinds = clusters[seed as usize % clusters.len()];
        let first = run_at_random(seed, kinds);
        if seed < 2 {
            assert_eq!(first, run_at_random(seed, kinds), "one seed gives one run");
        }
    }
}

fn run_at_random(seed: u64, kinds: [Kind; 3]) -> (usize, Duration) {
    catga_testkit::run(seed, async |host| {
        let (cluster, nodes, _) = start(&host, kinds).await;
        cluster.peers().lose_by_chance(200);
        let acknowledged = AtomicU64::new(0);
        let client = async |client: usize| {
            let (node, other) = (&nodes[client % 3], &nodes[(client + 1) % 3]);
            let mut seen = Vec::new();
            for round in 0..6 {
                let key = format!("{client}-{round}");
                let first = match round % 2 {
                    0 => node.send(add("a")).reported().await,
                    _ => node.send(add("a")).key(key.as_str()).reported().await,
                };
                let id = first.report.expect("a report").message_id;
                let again = match round % 2 {
                    0 => other.send(add("a")).id(id).await,
                    _ => other.send(add("a")).key(key.as_str()).await,
                };
                let again = again.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                match first.answer {
                    Ok(first) => assert_eq!(first, again, "seed {seed}"),
                    Err(Failure::Fault(fault)) => assert!(
                        fault.outcome() == Outcome::Unknown || fault.is_retryable(),
                        "seed {seed}: {fault}"
                    ),
                    Err(error) => panic!("seed {seed}: {error}"),
                }
                seen.push(again);
                let before = acknowledged.fetch_add(1, Ordering::Relaxed) + 1;
                if let Ok(total) = nodes[2].send(Look { work_ms: 0 }).await {
                    assert!(total >= before, "seed {seed}: a handler saw {total} of {before}");
                }
                host.sleep(Duration::from_millis(host.random() % 20)).await;
            }
            seen
        };
        let faults = async {
            for _ in 0..30 {
                host.sleep(Duration::from_millis(host.random() % 40)).await;
                let node = (host.random() % 3) as usize;
                let unknown = [UnknownAppend::Lost, UnknownAppend::Committed];
                match host.random() % 5 {
                    0 => cluster.log().elect(None),
                    // An unbalanced leader has a Raft log, in which it applies first.
                    1 if kinds[0] != Unbalanced || cluster.log().leader() != Some(node) => {
                        cluster.log().set_lagging(node, true);
                    }
                    2 => cluster.log().set_unknown_appends(node, unknown),
                    _ => cluster.log().elect(Some(node)),
                }
                if host.random() % 3 == 0 {
                    cluster.heal();
                }
            }
            cluster.heal();
            cluster.log().elect(Some(0));
        };
        let mut seen = join(join_all((0..6).map(client)), faults).await.0.concat();
        seen.sort_unstable();
        assert_eq!(seen, (0..36).collect::<Vec<_>>(), "seed {seed}: no update is lost");
        cluster.peers().lose_by_chance(0);
        for node in &nodes {
            assert_eq!(sum(node).await, 36, "seed {seed}: each counts once");
        }
        (cluster.log().entries(), host.now())
    })
}
