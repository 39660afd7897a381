//! Compares the aggregates, views, tables, journals and the bank with what the orders must have left.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result};
use catga_cli::client::{Call, Client};
use catga_crash_test::compare_nodes;
use catga_crash_test::harness::{as_operator, linearizable, violation};
use catga_fleet::Server;
use serde_json::Value;

use super::customers::ledgers;
use super::tills::records::{Ledger, Stage, Totals};
use super::tills::{SumTills, is_cancelled};
use super::{PATIENCE, Trial, Workload};
use crate::nodes::Nodes;

/// Audits the nodes after `orders` were answered, and shuts them down.
pub(super) async fn run(plan: &Workload, nodes: &mut Nodes, orders: u32) -> Result<()> {
    let mut any = Client::new(nodes.processes.addresses());
    // A saga answers before its compensations have run.
    PATIENCE
        .wait_while(async || {
            let open = linearizable(Call::get("/cluster/sagas"));
            let open: Value = PATIENCE.read(&mut any, &as_operator(open)).await?;
            let is_empty = open["items"].as_array().is_some_and(Vec::is_empty);
            Ok((!is_empty).then(|| format!("sagas are open: {open}")))
        })
        .await?;

    let wrong_totals = match plan.trial {
        Trial::Faults => check_tills(plan, nodes, orders).await?,
        Trial::Soak(soak) => soak.check_totals(nodes, orders).await?,
    };
    fail_if_any(&wrong_totals)?;

    let nodes = &mut nodes.processes;
    let mut wrong = Vec::new();
    for node in nodes.all() {
        PATIENCE.wait_while(async || Ok(sickness(node).await)).await?;
    }
    let differences = compare_nodes(nodes).await;
    wrong.extend((!differences.is_empty()).then(|| differences.to_string()));
    nodes.stop().await?;
    for node in nodes.all() {
        let files = catga::tools::verify(&node.options().dir);
        let files = files.map_err(|fault| violation(fault.to_string()))?;
        for file in files {
            wrong.extend(file.found.err().map(|why| format!("{}: {why}", file.path.display())));
        }
        let log = node.full_log();
        let alarms = log.lines().filter(|line| ALARMS.iter().any(|alarm| line.contains(alarm)));
        wrong.extend(alarms.take(3).map(|line| format!("{} logs {line}", node.options().node)));
    }
    fail_if_any(&wrong)
}

/// Describes each total of the tills that is not that of `orders`.
async fn check_tills(plan: &Workload, nodes: &Nodes, orders: u32) -> Result<Vec<String>> {
    let expected = expected(orders);
    let mut wrong = Vec::new();
    let mut any = Client::new(nodes.processes.addresses());
    let tills: Totals =
        PATIENCE.read(&mut any, &Call::post("/sums", &SumTills {}).keyed("audit")).await?;
    if tills != expected.totals {
        wrong.push(format!("the aggregates have {tills:?}"));
    }
    for node in nodes.processes.all() {
        let found = ledgers(&mut Client::new(vec![node.address()])).await?;
        for (what, found) in [("view", found.view), ("table", found.table)] {
            if found != expected {
                wrong.push(format!("the {what} of {} has {found:?}", node.options().node));
            }
        }
    }
    if !wrong.is_empty() {
        wrong.push(format!("{orders} orders give {expected:?}"));
    }
    wrong.extend(check_bank(&fs::read_to_string(plan.bank()).context("read the bank")?, orders));
    Ok(wrong)
}

/// No node may log these. Each node stays a member, so nothing is forgotten before it has read it.
const ALARMS: [&str; 2] = ["panicked", "may have missed"];

fn fail_if_any(wrong: &[String]) -> Result<()> {
    if wrong.is_empty() { Ok(()) } else { Err(violation(wrong.join("\n"))) }
}

fn expected(orders: u32) -> Ledger {
    let mut ledger = Ledger::default();
    for order in 0..orders {
        let end = if is_cancelled(order) { Stage::Cancelled } else { Stage::Shipped };
        for stage in [Stage::Opened, Stage::Paid, end, Stage::Rated] {
            ledger.totals.add(stage, order);
        }
    }
    ledger
}

/// Describes the health of a node that is not healthy.
async fn sickness(node: &Server) -> Option<String> {
    let answer = Client::new(vec![node.address()]).send(&as_operator(Call::get("/health"))).await;
    let health = answer.as_ref().ok().and_then(|answer| answer.json::<Value>());
    // That finding outlasts the faults by up to ten minutes.
    let is_past = |finding: &Value| finding["code"] == "requests-failing";
    let is_healthy = health.is_some_and(|health| {
        let are_past = health["findings"].as_array().is_some_and(|all| all.iter().all(is_past));
        health["status"] == "Healthy" || (health["status"] == "Degraded" && are_past)
    });
    (!is_healthy).then(|| format!("{} is not healthy: {answer:?}", node.options().node))
}

/// Each order has one payment, however often it was charged. It is refunded if the order was cancelled.
fn check_bank(bookings: &str, orders: u32) -> Option<String> {
    let mut payments = BTreeMap::<_, BTreeSet<_>>::new();
    for (booking, payment) in bookings.lines().filter_map(|line| line.rsplit_once(' ')) {
        payments.entry(booking).or_default().insert(payment);
    }
    (0..orders).find_map(|order| {
        let [charged, refunded] = ["charge", "refund"]
            .map(|what| payments.remove(&*format!("{what} {order}")).unwrap_or_default());
        let is_settled =
            if is_cancelled(order) { refunded == charged } else { refunded.is_empty() };
        (charged.len() != 1 || !is_settled).then(|| {
            format!("order {order} was charged as {charged:?} and refunded as {refunded:?}")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payment_may_be_repeated_but_not_doubled_lost_or_wrongly_refunded() {
        let right = "charge 0 a\ncharge 0 a\ncharge 1 b\nrefund 1 b\n";
        assert_eq!(check_bank(right, 2), None);
        for wrong in [
            format!("{right}charge 0 c\n"),
            format!("{right}refund 0 a\n"),
            right.replace("charge 0 a\n", ""),
            right.replace("refund 1 b\n", ""),
            right.replace("refund 1 b", "refund 1 c"),
        ] {
            assert!(check_bank(&wrong, 2).is_some(), "{wrong}");
        }
    }
}
