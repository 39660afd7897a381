//! Checks that each reply belongs to its request.
//!
//! *Source.* Jepsen on Redis-Raft 1b3fbf6 (2020): replies went to other clients.
//!
//! **Cannot detect** a reply that matches its request but is outdated; the other checkers do.

use std::collections::HashMap;

use crate::{
    Action, Anomaly, Finding, History, Operation, Outcome, Rejection, Reply, ReturnedOrder, Status,
    Verdict,
};

/// Compares each reply with its request.
pub fn answers(history: &History) -> Verdict {
    let mut findings = Vec::new();
    let mut details_ids = HashMap::<&str, (&ReturnedOrder, u64)>::new();
    for operation in history.operations() {
        if let Some(what) = mismatch(operation) {
            findings.push(Finding::new(Anomaly::WrongReply, what, [operation.number]));
        }
        let shown: &[ReturnedOrder] = match &operation.outcome {
            Outcome::Ok(Reply::Order(order)) => std::slice::from_ref(order),
            Outcome::Ok(Reply::Orders(orders)) => orders,
            _ => &[],
        };
        // Only the status of an order may change.
        for order in shown {
            let (first, number) =
                *details_ids.entry(&order.order_id).or_insert((order, operation.number));
            if *order != (ReturnedOrder { status: order.status, ..first.clone() }) {
                let what = format!("{first:?} was later returned as {order:?}");
                findings.push(Finding::new(
                    Anomaly::ConflictingAnswers,
                    what,
                    [number, operation.number],
                ));
            }
        }
    }
    Verdict::of(findings)
}

/// Describes why the reply does not match the request, if so.
fn mismatch(operation: &Operation) -> Option<String> {
    let expect = |holds: bool| {
        (!holds).then(|| format!("{:?} got {:?}", operation.action, operation.outcome))
    };
    match (&operation.action, &operation.outcome) {
        (_, Outcome::NotExecuted | Outcome::Unknown) => None,
        (Action::Create { customer, quantity }, Outcome::Ok(Reply::Order(order))) => expect(
            order.product_id == operation.order
                && order.quantity == *quantity
                && order.customer_id == *customer
                && order.status == Status::Created,
        ),
        (Action::Cancel { id, .. }, Outcome::Ok(Reply::Order(order))) => expect(
            order.order_id == *id
                && order.product_id == operation.order
                && order.status == Status::Cancelled,
        ),
        (Action::Get { id, .. }, Outcome::Ok(Reply::Order(order))) => {
            expect(order.order_id == *id && order.product_id == operation.order)
        }
        (Action::List { customer }, Outcome::Ok(Reply::Orders(orders))) => {
            expect(orders.iter().all(|order| order.customer_id == *customer))
        }
        (Action::Cancel { id, .. }, Outcome::Rejected(why)) => {
            let known = [Rejection::NOT_FOUND, Rejection::CANCELLED].contains(&&*why.code);
            expect(known && why.detail.contains(id))
        }
        (Action::Get { id, .. }, Outcome::Rejected(why)) => {
            expect(why.code == Rejection::NOT_FOUND && why.detail.contains(id))
        }
        (Action::List { customer }, Outcome::Rejected(why)) => {
            expect(why.code == Rejection::NO_CUSTOMER && why.detail.contains(customer))
        }
        (_, Outcome::Ok(_) | Outcome::Rejected(_)) => expect(false),
    }
}
