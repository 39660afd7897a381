use bytes::Bytes;

use super::fixture::Fixture;
use super::ledger::AppendResult;
use super::report::PASSED;
use super::report::ensure;
use super::{Check, LogHarness, Violation};
use crate::Survives;

/// The number of concurrent clients per node.
const CLIENTS: usize = 4;

/// Clients append to all nodes concurrently. Then all nodes have the same entries in the same
/// order.
pub async fn log_1_every_node_gets_the_same_entries_in_the_same_order<H: LogHarness>(
    harness: H,
) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    let mut tasks = Vec::new();
    for client in (0..fixture.nodes() * CLIENTS).filter_map(|n| fixture.client(n % fixture.nodes()))
    {
        let ledger = fixture.ledger.clone();
        let (done, result) = tokio::sync::oneshot::channel();
        let work = async move {
            let mut result = Ok(AppendResult::Unknown);
            for length in 0..25 {
                if result.is_ok() {
                    result = client.append(&ledger.entry(length * 10)).await;
                }
            }
            // The receiver is gone if the check has failed.
            let _ = done.send(result);
        };
        drop(fixture.host.spawn("conformance-client", Box::pin(work)));
        tasks.push(result);
    }
    for task in tasks {
        let ended = task.await;
        ended.map_err(|_| Violation::new(1, "a client panicked in an append"))??;
    }
    ensure!(3, fixture.ledger.acknowledged() > 25, "too few entries were acknowledged");
    fixture.judge().await?;
    PASSED
}

/// Entries of all sizes, including empty ones, are delivered unchanged, and no others.
pub async fn log_2_what_is_delivered_was_appended_unchanged<H: LogHarness>(harness: H) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    let empty = Bytes::new();
    fixture.ledger.note(&empty);
    let sizes = [8, 9, 255, 4096, 65_535, 65_536, 300_000];
    let entries = sizes.into_iter().map(|size| fixture.ledger.entry(size));
    for entry in std::iter::once(empty).chain(entries.collect::<Vec<_>>()) {
        let leader = fixture.leader().await?;
        if let Some(client) = fixture.client(leader) {
            client.append(&entry).await?;
        }
    }
    fixture.judge().await?;
    PASSED
}

/// Acknowledged entries are delivered on every node, also after the faults that the log claims to
/// survive: a crash of one node, and of all nodes at once.
pub async fn log_3_what_was_acknowledged_survives<H: LogHarness>(harness: H) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    fixture.acknowledge_many(20).await?;
    fixture.judge().await?;
    let node = fixture.leader().await?;
    let log = fixture.harness.log(node);
    let survives = log.map(|log| crate::Log::guarantees(&*log).survives);
    if !fixture.harness.abilities().crash || survives < Some(Survives::PowerLoss) {
        return PASSED;
    }
    for node in 0..fixture.nodes() {
        fixture.crash(node).await;
        if fixture.nodes() > 2 {
            fixture.acknowledge_many(5).await?;
        }
        fixture.restart(node).await;
        fixture.caught_up().await?;
    }
    for node in 0..fixture.nodes() {
        fixture.crash(node).await;
    }
    for node in 0..fixture.nodes() {
        fixture.restart(node).await;
    }
    fixture.judge().await?;
    PASSED
}
