//! Compares the orders of a restored cluster with the answers of the lost one, and repeats each key.

use std::net::SocketAddr;

use anyhow::Result;
use catga::Position;
use catga_cli::client::{Answer, Call, Client};
use catga_crash_test::harness::{
    Attempt, Comparison, Order, Promise, order_call, orders_of, violation,
};

use super::production::Backup;
use super::{DrillReport, PATIENCE};

const CUSTOMER: &str = "ann";

/// Returns the request of a client for the order with this `number`.
pub(super) fn order(number: usize) -> Call {
    order_with_key(&key_of(number))
}

pub(super) fn order_with_key(key: &str) -> Call {
    order_call(key, 1, CUSTOMER)
}

fn key_of(number: usize) -> String {
    format!("order-{number}")
}

/// Returns the position in the acknowledgement of `request`.
pub(super) fn position_of(request: &Attempt) -> Result<Position> {
    let header = request.acknowledgement().and_then(|answer| answer.position.as_deref());
    let position = header.and_then(|text| text.parse().ok());
    position.ok_or_else(|| violation(format!("the answer has no position: {request:?}")))
}

/// Audits the restored `nodes`. Only with a `last_backup` may orders be lost, and only those after its position.
pub(super) async fn run(
    nodes: &[SocketAddr],
    requests: &[Attempt],
    last_backup: Option<Backup>,
) -> Result<DrillReport> {
    let mut promises = Vec::new();
    for request in requests {
        let mut promise = Promise { key: key_of(request.number), order: None, may_be_lost: false };
        if let Some(answer) = request.acknowledgement() {
            let position = position_of(request)?;
            promise.order = Some(order_in(answer)?);
            promise.may_be_lost = last_backup.is_some_and(|backup| !backup.covers(position));
        }
        promises.push(promise);
    }
    let mut clients: Vec<_> = nodes.iter().map(|node| Client::new(vec![*node])).collect();
    let restored = Comparison::of(&promises, &read_all(&mut clients).await?);

    let mut report = DrillReport::default();
    let acknowledged = promises.iter().filter(|promise| promise.order.is_some()).count();
    report.count("acknowledged", acknowledged);
    report.count("not acknowledged", promises.len() - acknowledged);
    report.count("kept", restored.kept);
    report.count("lost after the last backup", restored.lost_as_announced);
    report.forbid("lost", &restored.lost);
    report.forbid("changed", &restored.changed);
    report.forbid("doubled", &restored.doubled);
    report.forbid("of no client", &restored.foreign);

    // A key that the cluster has forgotten makes a second order now. The key of a lost order makes its only one.
    for (index, promise) in promises.iter_mut().enumerate() {
        let client = &mut clients[index % nodes.len()];
        promise.order = Some(PATIENCE.read(client, &order_with_key(&promise.key)).await?);
        promise.may_be_lost = false;
    }
    let repeated = Comparison::of(&promises, &read_all(&mut clients).await?);
    report.count("keys repeated", promises.len());
    report.forbid("doubled by their keys", &repeated.doubled);
    report.forbid("keys with a wrong answer", &[repeated.lost, repeated.changed].concat());
    Ok(report)
}

fn order_in(answer: &Answer) -> Result<Order> {
    answer.json().ok_or_else(|| violation(format!("the answer is no order: {answer:?}")))
}

/// Returns the orders, which must be the same on all nodes.
async fn read_all(clients: &mut [Client]) -> Result<Vec<Order>> {
    let orders = orders_of(CUSTOMER, &mut clients[0], PATIENCE).await?;
    for client in &mut clients[1..] {
        if orders_of(CUSTOMER, client, PATIENCE).await? != orders {
            return Err(violation(format!("{} has other orders than node1", client.server())));
        }
    }
    Ok(orders)
}
