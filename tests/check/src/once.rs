//! Checks that each idempotency key has one answer and one effect.
//!
//! *Source.* Lee et al., "Implementing linearizability at large scale and low latency" (SOSP 2015):
//! a retried RPC returns the result of its first execution.
//!
//! **Cannot detect** a second effect that appears in no answer and no list, which `witness` finds
//! in the journals, nor an answer that is wrong each time.

use std::collections::HashMap;

use crate::command::{Command, commands};
use crate::{Action, Anomaly, Finding, History, Outcome, Reply, Status, Verdict};

/// Compares all answers to each key and the orders that they created.
pub fn once(history: &History) -> Verdict {
    let commands = commands(history);
    let mut findings = Vec::new();
    for command in &commands {
        check_answers(command, &mut findings);
    }
    check_created_orders(&commands, &mut findings);
    check_cancellations(&commands, &mut findings);
    check_lists(history, &mut findings);
    Verdict::of(findings)
}

fn check_answers(command: &Command<'_>, findings: &mut Vec<Finding>) {
    let Some(first) = command.answer() else { return };
    for other in command.answered() {
        let numbers = [first.number, other.number];
        if other.outcome != first.outcome {
            let what = format!(
                "key {:?} got two answers: {:?} and {:?}",
                first.key, first.outcome, other.outcome
            );
            findings.push(Finding::new(Anomaly::ConflictingAnswers, what, numbers));
        } else if other.position != first.position {
            let what = format!(
                "key {:?} took effect at {:?} and at {:?}",
                first.key, first.position, other.position
            );
            findings.push(Finding::new(Anomaly::Duplicate, what, numbers));
        }
        if other.action != first.action {
            let what = format!("key {:?} was accepted for two different commands", first.key);
            findings.push(Finding::new(Anomaly::WrongReply, what, numbers));
        }
    }
}

fn check_created_orders(commands: &[Command<'_>], findings: &mut Vec<Finding>) {
    let mut ids = HashMap::new();
    for command in commands.iter().filter(|command| command.is_create()) {
        for operation in command.answered() {
            let Some(shown) = operation.shown() else { continue };
            let first = *ids.entry(&shown.order_id).or_insert(operation);
            if (&first.key, &first.order) != (&operation.key, &operation.order) {
                let what = format!("order {} was returned to two create commands", shown.order_id);
                let numbers = [first.number, operation.number];
                findings.push(Finding::new(Anomaly::WrongReply, what, numbers));
            }
        }
    }
}

fn check_cancellations(commands: &[Command<'_>], findings: &mut Vec<Finding>) {
    let mut cancelled = HashMap::new();
    for command in commands.iter().filter(|command| !command.is_create()) {
        let Some(done) = command.answered().find(|operation| operation.shown().is_some()) else {
            continue;
        };
        if let Some(first) = cancelled.insert(&done.order, done.number) {
            let what = format!("order {} was cancelled by two commands", done.order);
            findings.push(Finding::new(Anomaly::Duplicate, what, [first, done.number]));
        }
    }
}

/// Checks that no list contains a product twice, because only one command orders each product.
fn check_lists(history: &History, findings: &mut Vec<Finding>) {
    for operation in history.operations() {
        let Outcome::Ok(Reply::Orders(orders)) = &operation.outcome else { continue };
        let mut seen = HashMap::new();
        for order in orders {
            if let Some(first) = seen.insert(&order.product_id, &order.order_id) {
                let product = &order.product_id;
                let what =
                    format!("product {product} has two orders: {first} and {}", order.order_id);
                findings.push(Finding::new(Anomaly::Duplicate, what, [operation.number]));
            }
        }
        debug_assert!(matches!(operation.action, Action::List { .. }));
    }
    // A create command must return an open order.
    for operation in history.operations() {
        if let (Action::Create { .. }, Some(shown)) = (&operation.action, operation.shown())
            && shown.status == Status::Cancelled
        {
            let what =
                format!("the creation of order {} returned a cancelled order", operation.order);
            findings.push(Finding::new(Anomaly::ConflictingAnswers, what, [operation.number]));
        }
    }
}
