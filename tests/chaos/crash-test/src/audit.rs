use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;

use hyper::StatusCode;
use tokio::task::JoinSet;

use crate::anomalies::{Anomaly, Findings};
use crate::counters::Counters;
use crate::error::Error;
use crate::ledger::{AcknowledgedOrder, ClientRecord, Ledger};
use crate::order::{CustomerOrders, Order};
use crate::order_client::{describe, replay};
use crate::retry::send_until_answered;
use catga_cli::client::{Call, Client};

/// How many orders of each client are replayed at each node.
const REPLAYS: usize = 16;

/// Reads the orders of `ledger` back from each of `servers`, by their ids and by their customers, and
/// replays some of their keys.
///
/// # Errors
/// When a task of the audit panics.
pub async fn audit(servers: &[SocketAddr], ledger: &Arc<Ledger>) -> Result<Findings, Error> {
    let counters = Arc::new(Counters::default());
    audit_with(servers, ledger, &counters).await?;
    let findings = counters.counts.lock().findings.clone();
    Ok(findings)
}

/// Like [`audit`], with the findings in `counters`.
pub(super) async fn audit_with(
    servers: &[SocketAddr],
    ledger: &Arc<Ledger>,
    counters: &Arc<Counters>,
) -> Result<(), Error> {
    let mut tasks = JoinSet::new();
    for number in 0..ledger.clients.len() {
        let (servers, ledger) = (servers.to_vec(), Arc::clone(ledger));
        let counters = Arc::clone(counters);
        tasks.spawn(async move {
            let record = &ledger.clients[number];
            for server in servers {
                let mut client = Client::new(vec![server]);
                if read_back(&mut client, record, &counters).await.is_none() {
                    let what = format!("{} was not read back from {server}", record.customer);
                    counters.report_unexpected(what);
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
    let missing = check_customer(client, record, counters).await?;
    for order in &record.orders {
        let call = Call::get(format!("/orders/{}", order.id()));
        let answer = send_until_answered(client, &call, counters).await?.answer;
        let (key, expected) = (&order.key, order.expected());
        let is_not_found = answer.status == StatusCode::NOT_FOUND;
        match answer.json::<Order>() {
            Some(found) if found == *expected => {}
            // Already reported as lost by `check_customer`.
            _ if is_not_found && missing.contains(&**key) => {}
            _ if is_not_found => {
                counters.counts.lock().findings.add(Anomaly::Lost, format!("{key}: {expected:?}"));
            }
            _ => {
                let what = format!("{key} is {expected:?}, read {}", describe(&answer));
                counters.counts.lock().findings.add(Anomaly::Mismatch, what);
            }
        }
    }
    let step = record.orders.len().div_ceil(REPLAYS).max(1);
    for order in record.orders.iter().step_by(step) {
        replay(client, order, &record.customer, counters).await?;
    }
    Some(())
}

/// Checks that a customer's list has one order for each key, in the order of acknowledgement. Returns
/// the missing keys, or None if the node does not answer.
async fn check_customer<'a>(
    client: &mut Client,
    record: &'a ClientRecord,
    counters: &Counters,
) -> Option<HashSet<&'a str>> {
    if record.orders.is_empty() {
        return Some(HashSet::new());
    }
    // After one linearizable read, the node's other reads include all acknowledged orders too.
    let call = Call::get(format!("/orders/customer/{}", record.customer));
    let call = call.header("catga-read", "linearizable");
    let answer = send_until_answered(client, &call, counters).await?.answer;
    let orders = match answer.json() {
        Some(CustomerOrders { orders }) => orders,
        None if answer.status == StatusCode::NOT_FOUND => Vec::new(),
        None => {
            let what = format!("the orders of {}: {}", record.customer, describe(&answer));
            counters.report_unexpected(what);
            return Some(HashSet::new());
        }
    };
    let (missing, findings) = compare(record, &orders);
    counters.counts.lock().findings.extend(findings);
    Some(missing)
}

fn compare<'a>(record: &'a ClientRecord, orders: &[Order]) -> (HashSet<&'a str>, Findings) {
    let (mut missing, mut findings) = (HashSet::new(), Findings::default());
    let mut found: HashMap<&str, usize> = HashMap::new();
    for order in orders {
        *found.entry(&order.product_id).or_default() += 1;
    }
    for AcknowledgedOrder { key, .. } in &record.orders {
        match found.remove(&**key) {
            Some(1) => {}
            Some(count) => findings.add(Anomaly::Duplicated, format!("{key}: {count} orders")),
            None => {
                missing.insert(&**key);
                findings.add(Anomaly::Lost, format!("{key} is not in the customer's list"));
            }
        }
    }
    for (key, count) in found {
        let what = format!("{key}: {count} orders, and none was acknowledged");
        findings.add(Anomaly::Duplicated, what);
    }
    let expected = record.orders.iter().map(|order| order.expected());
    if findings.is_empty() && !orders.iter().eq(expected) {
        let what = format!("the list of {} differs from the acknowledgements", record.customer);
        findings.add(Anomaly::Mismatch, what);
    }
    (missing, findings)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use catga::Uuid;

    use super::*;
    use crate::ledger::Acknowledgement;
    use crate::order::OrderStatus;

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
