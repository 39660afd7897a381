//! Checks that all nodes list every acknowledged order after the run.
//!
//! *Source.* Jepsen's set checker (`jepsen.checker/set`): the last read must contain every
//! acknowledged element. Here the last reads are linearizable lists of each customer's orders at
//! each node.
//!
//! A history without lists is undecided.

use std::collections::HashMap;

use crate::command::{Command, commands};
use crate::{
    Action, Anomaly, Finding, History, Operation, Outcome, Reply, ReturnedOrder, Status, Verdict,
};

/// Compares each list with the orders acknowledged before its request, and with all orders that were sent.
pub fn readback(history: &History) -> Verdict {
    let commands = commands(history);
    let mut by_order = HashMap::<&str, Vec<&Command<'_>>>::new();
    for command in &commands {
        by_order.entry(&command.first().order).or_default().push(command);
    }
    let mut of_customer = HashMap::<&str, Vec<&str>>::new();
    for command in &commands {
        if let Action::Create { customer, .. } = &command.first().action {
            of_customer.entry(customer).or_default().push(&command.first().order);
        }
    }
    let (mut findings, mut lists) = (Vec::new(), 0);
    for list in history.operations().filter(|operation| operation.is_answered()) {
        let Action::List { customer } = &list.action else { continue };
        lists += 1;
        let shown: &[ReturnedOrder] = match &list.outcome {
            Outcome::Ok(Reply::Orders(orders)) => orders,
            _ => &[],
        };
        let shown: HashMap<_, _> = shown.iter().map(|it| (&*it.product_id, it)).collect();
        for order in of_customer.get(&**customer).into_iter().flatten() {
            let about = by_order.get(order).map_or(&[][..], |about| about);
            check(about, shown.get(order).copied(), list, &mut findings);
        }
        for unknown in shown.keys().filter(|product| !by_order.contains_key(*product)) {
            let what = format!("product {unknown} was never ordered");
            findings.push(Finding::new(Anomaly::Phantom, what, [list.number]));
        }
    }
    match lists {
        0 => Verdict::Undecided("the history contains no lists".to_owned()),
        _ => Verdict::of(findings),
    }
}

/// Compares an order in a list, or its absence, with the commands on it.
fn check(
    about: &[&Command<'_>],
    shown: Option<&ReturnedOrder>,
    list: &Operation,
    findings: &mut Vec<Finding>,
) {
    let done = |create: bool| {
        let mut all = about.iter().filter(move |command| command.is_create() == create);
        all.find_map(|command| {
            command.answer().filter(|it| it.returned < list.invoked && it.shown().is_some())
        })
    };
    let may = |create: bool| {
        let mut all = about.iter().filter(move |command| command.is_create() == create);
        all.any(|command| command.may_have_run() && command.invoked() < list.returned)
    };
    let mut find = |anomaly, what: String, by: Option<&Operation>| {
        let numbers = by.map(|it| it.number).into_iter().chain([list.number]);
        findings.push(Finding::new(anomaly, what, numbers));
    };
    let (created, cancelled) = (done(true), done(false));
    let order = &about[0].first().order;
    match shown {
        None => {
            if let Some(created) = created {
                find(
                    Anomaly::Lost,
                    format!("order {order} is missing on node {}", list.node),
                    Some(created),
                );
            }
        }
        Some(shown) => {
            if !may(true) {
                find(
                    Anomaly::Phantom,
                    format!("order {order} is listed and was not created"),
                    None,
                );
            }
            match (shown.status, cancelled) {
                (Status::Created, Some(cancelled)) => {
                    let what =
                        format!("the cancellation of {order} is missing on node {}", list.node);
                    find(Anomaly::Lost, what, Some(cancelled));
                }
                (Status::Cancelled, None) if !may(false) => {
                    find(
                        Anomaly::Phantom,
                        format!("order {order} is cancelled without a request"),
                        None,
                    );
                }
                _ => {}
            }
        }
    }
}
