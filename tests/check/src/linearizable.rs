//! Checks that the operations on each order are linearizable.
//!
//! Uses only replies and times, so it also detects a service that reports wrong positions.
//! Linearizability is local (Herlihy and Wing, "Linearizability", TOPLAS 1990): a history is
//! linearizable if the history of each object is. So each order is checked separately, which Horn
//! and Kroening call P-compositionality.
//!
//! **Cannot detect** anomalies across orders, such as in lists; stale local reads; or lost orders
//! that are never read again. An order whose search exceeds the limit is undecided.

use std::collections::{BTreeMap, HashMap};

use crate::order_model::{OrderAnswer, OrderCall, OrderModel};
use crate::wgl::{Search, TimedCall, search};
use crate::{
    Action, Anomaly, Finding, History, Level, Operation, Outcome, Rejection, Reply, Verdict,
};

/// Maximum search steps per order. Reaching it takes seconds.
const ATTEMPTS: u64 = 4_000_000;

/// Searches a linearization of each order.
pub fn linearizable(history: &History) -> Verdict {
    let mut orders = BTreeMap::<&str, Vec<&Operation>>::new();
    for operation in history.operations().filter(|operation| is_checked(operation)) {
        orders.entry(&operation.order).or_default().push(operation);
    }
    let (mut findings, mut undecided) = (Vec::new(), Vec::new());
    for (order, operations) in orders {
        match search(&OrderModel, &timed_calls(&operations), ATTEMPTS) {
            Search::Linearizable(_) => {}
            Search::LimitExceeded => {
                undecided.push(format!("{order} ({} operations)", operations.len()))
            }
            Search::NotLinearizable { linearized, stuck } => {
                findings.push(finding(order, &operations, &linearized, stuck));
            }
        }
    }
    match (findings.is_empty(), undecided.is_empty()) {
        (true, false) => {
            let orders = undecided.join(", ");
            Verdict::Undecided(format!("more than {ATTEMPTS} attempts: {orders}"))
        }
        _ => Verdict::of(findings),
    }
}

/// Returns true for operations that must be linearizable: commands, unless they were not executed,
/// and answered linearizable reads.
fn is_checked(operation: &Operation) -> bool {
    match &operation.action {
        Action::Create { .. } | Action::Cancel { .. } => operation.outcome != Outcome::NotExecuted,
        Action::Get { level, .. } => *level == Level::Linearizable && operation.is_answered(),
        Action::List { .. } => false,
    }
}

fn timed_calls(operations: &[&Operation]) -> Vec<TimedCall<OrderCall, OrderAnswer>> {
    let mut keys = HashMap::<&str, (u32, u32)>::new();
    for key in operations.iter().filter_map(|operation| operation.key.as_deref()) {
        let next = u32::try_from(keys.len()).unwrap_or(u32::MAX);
        keys.entry(key).or_insert((next, 0)).1 += 1;
    }
    // Keys that are used once are left out of the state, which makes the search smaller.
    let repeated = |operation: &Operation| {
        let (number, times) = keys.get(operation.key.as_deref()?)?;
        (*times > 1).then_some(*number)
    };
    let mut details_ids = HashMap::new();
    let mut calls = Vec::with_capacity(operations.len());
    for &operation in operations {
        let call = match operation.action {
            Action::Create { .. } => OrderCall::Create(repeated(operation)),
            Action::Cancel { .. } => OrderCall::Cancel(repeated(operation)),
            Action::Get { .. } | Action::List { .. } => OrderCall::Get,
        };
        let answer = match &operation.outcome {
            Outcome::Ok(Reply::Order(shown)) => {
                let next = u32::try_from(details_ids.len()).unwrap_or(u32::MAX);
                let details = (
                    &shown.order_id,
                    &shown.product_id,
                    shown.quantity,
                    &shown.customer_id,
                    &shown.created_at,
                );
                Some(OrderAnswer::Order(*details_ids.entry(details).or_insert(next), shown.status))
            }
            Outcome::Ok(Reply::Orders(_)) => Some(OrderAnswer::Other),
            Outcome::Rejected(rejection) => Some(match rejection.code.as_str() {
                Rejection::NOT_FOUND => OrderAnswer::NotFound,
                Rejection::CANCELLED => OrderAnswer::AlreadyCancelled,
                _ => OrderAnswer::Other,
            }),
            Outcome::NotExecuted | Outcome::Unknown => None,
        };
        let answered = answer.map(|answer| (operation.returned, answer));
        calls.push(TimedCall { invoked: operation.invoked, answered, call });
    }
    calls
}

/// Reports the operation that cannot be linearized, with its last linearized predecessors.
fn finding(order: &str, operations: &[&Operation], linearized: &[usize], stuck: usize) -> Finding {
    const SHOWN: usize = 8;
    let last = linearized.iter().rev().take(SHOWN).rev();
    let involved = last.chain([&stuck]).map(|index| operations[*index].number);
    let what = format!(
        "{} of {} operations of order {order} can be linearized, and then {:?} cannot return \
         {:?}",
        linearized.len(),
        operations.len(),
        operations[stuck].action,
        operations[stuck].outcome,
    );
    Finding::new(Anomaly::NotLinearizable, what, involved)
}
