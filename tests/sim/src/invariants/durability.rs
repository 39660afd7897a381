//! I1: acknowledged commands are durable.
//!
//! *Source.* etcd #14370 (acknowledged before it was synced); Jepsen on NATS JetStream 2.12.1
//! (power cuts, corrupted disks). *Observed:* clients record acknowledged orders and cancellations,
//! and a node must return all of them. The journal of a single node never goes back. *When:* at the
//! end at every node, before and after a power cut of all; at every start of a single node.

use std::collections::BTreeMap;

use catga_vocabulary::Offset;
use order_cluster::order::Order;

use super::Invariant;
use crate::Violation;
use crate::oracle::{OracleState, OrderState};

/// Checks that the node shows all orders that were acknowledged before the query, and no orders
/// that were never sent.
pub(crate) fn check_durable(
    known: &mut OracleState,
    acknowledged: &BTreeMap<String, OrderState>,
    shown: &[Order],
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Durability);
    let broken = |what| Err(Invariant::Durability.broken(what));
    for order in shown {
        let product = &order.product_id;
        let Some(now) = known.orders.get(product) else {
            return broken(format!("order {product} was never sent"));
        };
        // Cancellations sent since then may or may not have taken effect.
        let cancels = now.cancels.keys().map(|key| (key.clone(), None)).collect();
        let expected = match acknowledged.get(product) {
            Some(then) if then.is_cancelled() => then.clone(),
            Some(then) => OrderState { cancels, ..then.clone() },
            None => OrderState { created: None, cancels, ..now.clone() },
        };
        if let Err(what) = expected.compare(order) {
            return broken(what);
        }
    }
    let is_shown = |product: &&String| shown.iter().any(|order| order.product_id == **product);
    match acknowledged.keys().find(|product| !is_shown(product)) {
        Some(lost) => broken(format!("order {lost} was acknowledged and is lost")),
        None => Ok(()),
    }
}

/// Checks that the journal of a single node has not regressed below `seen`.
pub(crate) fn check_not_behind(
    known: &mut OracleState,
    seen: Offset,
    now: Offset,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Durability);
    match now < seen {
        true => Err(Invariant::Durability.broken(format!("offset {seen} was applied, now {now}"))),
        false => Ok(()),
    }
}
