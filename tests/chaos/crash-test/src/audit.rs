use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use catga_cli::client::{Call, Client};
use hyper::StatusCode;
use tokio::task::JoinSet;

use crate::anomalies::{Anomaly, Findings};
use crate::counters::{Counters, PATIENCE};
use crate::harness::{Comparison, Order, Promise, describe, orders_of};
use crate::ledger::{AcknowledgedOrder, ClientRecord, Ledger};
use crate::order_client::replay;

/// How many orders of each client are replayed at each node.
const REPLAYS: usize = 16;

/// Reads the orders of `ledger` back from each of `servers`, by their ids and by their customers, and
/// replays some of their keys.
///
/// # Errors
/// When a task of the audit panics.
pub async fn audit(servers: &[SocketAddr], ledger: &Arc<Ledger>) -> Result<Findings> {
    let counters = Arc::new(Counters::default());
    audit_with(servers, ledger, &counters).await?;
    let findings = counters.report.lock().findings.clone();
    Ok(findings)
}

/// Like [`audit`], with the findings in `counters`.
pub(super) async fn audit_with(
    servers: &[SocketAddr],
    ledger: &Arc<Ledger>,
    counters: &Arc<Counters>,
) -> Result<()> {
    let mut tasks = JoinSet::new();
    for number in 0..ledger.clients.len() {
        let servers = servers.to_vec();
        let ledger = Arc::clone(ledger);
        let counters = Arc::clone(counters);
        tasks.spawn(async move {
            let record = &ledger.clients[number];
            for server in servers {
                let mut client = Client::new(vec![server]);
                if read_back(&mut client, record, &counters).await.is_none() {
                    let what = format!("{} was not read back from {server}", record.customer);
                    counters.add(Anomaly::Unexpected, what);
                }
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done?;
    }
    Ok(())
}

/// Reads the orders of one client back from one node. Returns None if the node does not answer.
async fn read_back(client: &mut Client, record: &ClientRecord, counters: &Counters) -> Option<()> {
    // After this linearizable read, the node's other reads include all acknowledged orders too.
    let listed = orders_of(&record.customer, client, PATIENCE).await;
    let listed = listed.map_err(|why| counters.add(Anomaly::Unexpected, why.to_string())).ok()?;
    let (missing, findings) = compare(record, &listed);
    counters.report.lock().findings.extend(findings);
    for order in &record.orders {
        let call = Call::get(format!("/orders/{}", order.id())).header("catga-read", "local");
        let answer = counters.send(client, &call).await?.answer;
        let key = &order.key;
        let expected = order.expected();
        let is_not_found = answer.status == StatusCode::NOT_FOUND;
        match answer.json::<Order>() {
            Some(found) if found == *expected => {}
            // Already reported as lost by `compare`.
            _ if is_not_found && missing.contains(key) => {}
            _ if is_not_found => {
                counters.add(Anomaly::Lost, format!("{key}: {expected:?}"));
            }
            _ => {
                let what = format!("{key} is {expected:?}, read {}", describe(&answer));
                counters.add(Anomaly::Mismatch, what);
            }
        }
    }
    let step = record.orders.len().div_ceil(REPLAYS).max(1);
    for order in record.orders.iter().step_by(step) {
        replay(client, order, &record.customer, counters).await?;
    }
    Some(())
}

/// Checks that a customer's list has one order for each key, in the order of acknowledgement. Returns the missing keys.
fn compare(record: &ClientRecord, orders: &[Order]) -> (Vec<String>, Findings) {
    let promise = |order: &AcknowledgedOrder| Promise {
        key: order.key.clone(),
        order: Some(order.expected().clone()),
        may_be_lost: false,
    };
    let promises: Vec<_> = record.orders.iter().map(promise).collect();
    let Comparison { lost, changed, doubled, foreign, .. } = Comparison::of(&promises, orders);
    let mut findings = Findings::default();
    for (anomaly, keys, what) in [
        (Anomaly::Lost, &lost, "is not in the customer's list"),
        (Anomaly::Mismatch, &changed, "differs from its acknowledgement"),
        (Anomaly::Duplicated, &doubled, "has several orders"),
        (Anomaly::Duplicated, &foreign, "was never acknowledged"),
    ] {
        keys.iter().for_each(|key| findings.add(anomaly, format!("{key} {what}")));
    }
    let expected = record.orders.iter().map(AcknowledgedOrder::expected);
    if findings.is_empty() && !orders.iter().eq(expected) {
        findings.add(Anomaly::Mismatch, format!("the list of {} is out of order", record.customer));
    }
    (lost, findings)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use catga::Uuid;

    use super::*;
    use crate::harness::OrderStatus;
    use crate::ledger::Acknowledgement;

    fn order(key: &str) -> Order {
        Order {
            order_id: Uuid::from_u128(key.len() as u128),
            status: OrderStatus::Created,
            product_id: key.to_owned(),
            quantity: 1,
            customer_id: "ann".to_owned(),
            created_at: String::new(),
        }
    }

    /// Returns the counts of findings if `a` and `bb` were acknowledged and the list has `listed`.
    fn counts(listed: &[&str]) -> [usize; 4] {
        let orders = ["a", "bb"].map(|key| AcknowledgedOrder {
            key: key.to_owned(),
            quantity: 1,
            kills: 0,
            created: Acknowledgement {
                body: Bytes::new(),
                node: ([127, 0, 0, 1], 1).into(),
                order: order(key),
            },
            cancelled: None,
        });
        let record = ClientRecord { customer: "ann".to_owned(), orders: orders.into() };
        let listed: Vec<_> = listed.iter().map(|key| order(key)).collect();
        let (_, findings) = compare(&record, &listed);
        use Anomaly::{Duplicated, Lost, Mismatch, Unexpected};
        [Lost, Duplicated, Mismatch, Unexpected].map(|anomaly| findings.count(anomaly))
    }

    #[test]
    fn lost_duplicated_and_reordered_orders_are_found() {
        assert_eq!(counts(&["a", "bb"]), [0, 0, 0, 0]);
        assert_eq!(counts(&["a"]), [1, 0, 0, 0]);
        assert_eq!(counts(&["a", "bb", "bb"]), [0, 1, 0, 0]);
        assert_eq!(counts(&["a", "bb", "ccc"]), [0, 1, 0, 0]);
        assert_eq!(counts(&["bb", "a"]), [0, 0, 1, 0]);
    }
}
