//! Forwarding under random faults.

use std::time::Duration;

use catga::Failure;
use catga::errors::Outcome;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_tests::shared_log::UnknownAppend;
use catga_tests::shop::{Sum, put};

use crate::command::forwarding::fixture::start;

/// Clients at all nodes, lost calls, unknown appends and changing leaders: each command counts
/// once, and all answers to it agree.
#[test]
fn each_command_counts_once_under_random_faults() {
    for seed in 0..by_tier(12, 40) {
        let first = run_at_random(seed);
        if seed == 0 {
            assert_eq!(first, run_at_random(seed), "one seed gives one run");
        }
    }
}

fn run_at_random(seed: u64) -> (usize, usize, Duration) {
    catga_testkit::run(seed, async |host| {
        let (cluster, nodes, runs) = start(&host).await;
        cluster.peers().lose_by_chance(300);
        let clients = (0..9).map(|client| {
            let (node, other) = (&nodes[client % 3], &nodes[(client + 1) % 3]);
            let host = &host;
            async move {
                let mut sum = 0;
                for round in 0..8 {
                    let amount = 1 << (round % 4);
                    let command = || put(&format!("t{}", client % 2), amount);
                    let key = format!("{client}-{round}");
                    let first = match round % 2 {
                        0 => node.send(command()).reported().await,
                        _ => node.send(command()).key(key.as_str()).reported().await,
                    };
                    let id = first.report.expect("a report").message_id;
                    // A retry at another node gets the same answer, or the first one if there was
                    // none.
                    let again = match round % 2 {
                        0 => other.send(command()).id(id).await,
                        _ => other.send(command()).key(key.as_str()).await,
                    };
                    match (first.answer, again) {
                        (Ok(first), Ok(again)) => {
                            assert_eq!(first, again, "seed {seed}");
                            sum += amount;
                        }
                        (Err(Failure::Fault(fault)), Ok(_)) => {
                            let may = fault.outcome() == Outcome::Unknown || fault.is_retryable();
                            assert!(may, "seed {seed}: {fault}");
                            sum += amount;
                        }
                        answers => panic!("seed {seed}: {answers:?}"),
                    }
                    host.sleep(Duration::from_millis(host.random() % 20)).await;
                }
                sum
            }
        });
        let nemesis = async {
            for _ in 0..30 {
                host.sleep(Duration::from_millis(host.random() % 40)).await;
                let node = (host.random() % 3) as usize;
                match host.random() % 5 {
                    0 => cluster.log().elect(None),
                    1 => cluster.log().set_lagging((node + 1) % 3, true),
                    2 => cluster
                        .log()
                        .set_unknown_appends(node, [UnknownAppend::Lost, UnknownAppend::Committed]),
                    _ => cluster.log().elect(Some(node)),
                }
                if host.random() % 3 == 0 {
                    cluster.heal();
                }
            }
            cluster.heal();
            cluster.log().elect(Some(1));
        };
        let (sums, ()) = tokio::join!(futures_util::future::join_all(clients), nemesis);
        let total: u64 = sums.iter().sum();
        cluster.peers().lose_by_chance(0);
        for node in &nodes {
            let sum = node.ask(Sum).level(ReadLevel::Linearizable).await;
            assert_eq!(sum, Ok(total), "seed {seed}: each counts once");
        }
        assert_eq!(nodes[0].rolling_hash(), nodes[2].rolling_hash(), "seed {seed}");
        (cluster.log().entries(), runs.count(), host.now())
    })
}
