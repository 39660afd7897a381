use bytes::Bytes;

use super::fixture::Fixture;
use super::ledger::AppendResult;
use super::report::PASSED;
use super::report::ensure;
use super::{Check, Finding, LogHarness};
use crate::{AppendError, AppendRejection, Log, LogIndex};

/// Oversized entries, entries at followers and entries after a shutdown: a rejected entry is never
/// delivered.
pub async fn log_4_what_was_rejected_is_never_delivered<H: LogHarness>(harness: H) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    if let Some(largest) = fixture.harness.largest_entry() {
        let leader = fixture.leader().await?;
        let Some(log) = fixture.harness.log(leader) else {
            return Ok(Finding::NotApplicable("the leader is not running"));
        };
        let entry = fixture.ledger.entry(largest + 1);
        let answer = log.append(entry.clone()).await;
        ensure!(
            4,
            matches!(answer, Err(AppendError::Refused(AppendRejection::TooLarge { .. }))),
            "an entry of {} bytes returned {answer:?}",
            largest + 1
        );
        fixture.ledger.answered(&entry, AppendResult::Rejected);
    }
    // A follower may forward an entry or reject it.
    for node in 0..fixture.nodes() {
        if let Some(client) = fixture.client(node) {
            client.append(&fixture.ledger.entry(16)).await?;
        }
    }
    fixture.judge().await?;

    // The last step, since stopped nodes cannot catch up.
    let mut rejected: Vec<Bytes> = Vec::new();
    for node in 0..fixture.nodes() {
        let Some(log) = fixture.harness.log(node) else {
            continue;
        };
        log.shutdown().await;
        let entry = fixture.ledger.entry(16);
        let answer = log.append(entry.clone()).await;
        ensure!(
            4,
            matches!(answer, Err(AppendError::Refused(_))),
            "an append after the shutdown returned {answer:?}"
        );
        let index = log.read_index().await;
        ensure!(7, index.is_err(), "a read index after the shutdown returned {index:?}");
        rejected.push(entry);
    }
    for node in 0..fixture.nodes() {
        let held = rejected.iter().any(|entry| fixture.recorder.holds(node, entry));
        ensure!(4, !held, "node {node} got an entry that was rejected");
    }
    PASSED
}

/// Appends to an isolated leader complete in bounded time. An entry in doubt is delivered at most
/// once, and acknowledged entries survive the change of leadership.
pub async fn log_5_doubt_is_told_in_bounded_time<H: LogHarness>(harness: H) -> Check {
    if !harness.abilities().isolate {
        return Ok(Finding::NotApplicable("the harness cannot isolate a node"));
    }
    let mut fixture = Fixture::open(harness).await?;
    for _ in 0..3 {
        let former = fixture.leader().await?;
        fixture.harness.isolate(former).await;
        let Some(client) = fixture.client(former) else {
            continue;
        };
        // None of these can be acknowledged, unless it was faster than the fault.
        for _ in 0..3 {
            client.append(&fixture.ledger.entry(16)).await?;
        }
        let moved = || fixture.harness.leader().is_some_and(|leader| leader != former);
        fixture.until(3, "another node leads", moved).await?;
        fixture.acknowledge_many(3).await?;
        fixture.harness.heal().await;
        fixture.caught_up().await?;
    }
    fixture.judge().await?;
    PASSED
}

/// When an append is acknowledged, the node has applied the entry at the returned index.
pub async fn log_6_delivery_precedes_the_answer<H: LogHarness>(harness: H) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    for n in 0..fixture.nodes() * 20 {
        let Some(client) = fixture.client(n % fixture.nodes()) else {
            continue;
        };
        let entry = fixture.ledger.entry(16);
        if let AppendResult::Acknowledged(index) = client.append(&entry).await? {
            let delivered = fixture.recorder.delivered(client.node());
            let found = delivered.iter().rev().find(|given| given.entry == entry);
            let found: Option<LogIndex> = found.map(|delivered| delivered.index);
            ensure!(
                6,
                found == Some(index),
                "node {} acknowledged {index:?}, but has the entry at {found:?}",
                client.node()
            );
        }
    }
    fixture.judge().await?;
    PASSED
}

/// A read index covers everything acknowledged before, and the node has applied all of it. An
/// isolated node returns none.
pub async fn log_7_a_read_index_covers_what_was_acknowledged<H: LogHarness>(harness: H) -> Check {
    let mut fixture = Fixture::open(harness).await?;
    let mut confirmed = 0;
    for n in 0..fixture.nodes() * 10 {
        let (entry, _) = fixture.acknowledge().await?;
        let Some(client) = fixture.client(n % fixture.nodes()) else {
            continue;
        };
        if client.read_index().await?.is_some() {
            confirmed += 1;
            let holds = fixture.recorder.holds(client.node(), &entry);
            ensure!(
                7,
                holds,
                "node {} returned a read index before it had applied it",
                client.node()
            );
        }
    }
    ensure!(7, confirmed > 0, "no node ever returned a read index");
    if fixture.harness.abilities().isolate {
        let former = fixture.leader().await?;
        fixture.harness.isolate(former).await;
        let moved = || fixture.harness.leader().is_some_and(|leader| leader != former);
        fixture.until(3, "another node leads", moved).await?;
        fixture.acknowledge_many(3).await?;
        if let Some(client) = fixture.client(former) {
            let read = client.read_index().await?;
            ensure!(7, read.is_none(), "an isolated node returned the read index {read:?}");
        }
        fixture.harness.heal().await;
    }
    fixture.judge().await?;
    PASSED
}
