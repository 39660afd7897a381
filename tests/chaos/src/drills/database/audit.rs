//! Compares the answers of the clients, the dump, the rows of the shop and its sagas, and repeats each key.

use std::time::Instant;

use anyhow::{Context, Result};
use catga_crash_test::harness::Attempt;
use serde_json::Value;

use super::replicas::{PLENTY, Replicas, Row, Saga};
use crate::drills::DrillReport;

/// Sends the command of each order again, under the key of its saga.
const REPEAT: &str = "select count(*) from (
    select catga.send('order.fulfil', 'order-' || id, json_build_object('order', id)) from shop.orders
) sent";

/// What the drill has seen up to the restore.
pub(in crate::drills) struct Disaster {
    pub(in crate::drills) dump_began: Instant,
    pub(in crate::drills) dumped: Vec<Row>,
    /// The sagas that had ended before the restore.
    pub(in crate::drills) sagas: Vec<Saga>,
    /// No request was under way at this time.
    pub(in crate::drills) restored: Instant,
}

impl Disaster {
    /// Returns `row` as the dump has it.
    pub(in crate::drills) fn in_dump(&self, row: &Row) -> Option<&Row> {
        self.dumped.iter().find(|dumped| dumped.number == row.number)
    }

    /// Returns true if the order was placed between the dump and the restore. The manual announces its loss.
    fn has_undone(&self, request: &Attempt) -> bool {
        let is_dumped = self.dumped.iter().any(|row| row.number == request.number);
        !is_dumped && request.ended > self.dump_began && request.sent < self.restored
    }
}

pub(in crate::drills) async fn run(
    replicas: &Replicas,
    disaster: &Disaster,
    requests: &[Attempt],
) -> Result<DrillReport> {
    let mut report = DrillReport::default();
    let sagas = replicas.wait_until_idle().await?;
    let rows = replicas.rows().await?;
    compare_answers(&mut report, disaster, requests, &rows);
    compare_sagas(&mut report, disaster, &rows, &sagas);

    let repeated = replicas.sql(REPEAT).await?;
    report.count("keys repeated", repeated.parse().context("read the number of keys")?);
    let sagas_now = replicas.wait_until_idle().await?;
    let rows_now = replicas.rows().await?;
    let new_sagas = sagas_now.iter().filter(|saga| !sagas.contains(saga));
    let new_rows = rows_now.iter().filter(|row| !rows.contains(row));
    let mut changed: Vec<_> = new_sagas.map(|saga| saga.key.clone()).collect();
    changed.extend(new_rows.map(|row| row.key.clone()));
    report.forbid("changed by their keys", &changed);
    report.forbid("wrong totals", &wrong_totals(replicas, &rows_now).await?);
    Ok(report)
}

/// Each acknowledged order must have one row, with the id of its answer.
fn compare_answers(
    report: &mut DrillReport,
    disaster: &Disaster,
    requests: &[Attempt],
    rows: &[Row],
) {
    let mut acknowledged = 0;
    let mut kept = 0;
    let mut undone = 0;
    let mut lost = Vec::new();
    let mut doubled = Vec::new();
    for request in requests {
        let name = format!("order {}", request.number);
        let found: Vec<_> = rows.iter().filter(|row| row.number == request.number).collect();
        if found.len() > 1 {
            doubled.push(name.clone());
        }
        let Some(answer) = request.acknowledgement() else { continue };
        acknowledged += 1;
        let answer: Value = answer.json().unwrap_or_default();
        if found.iter().any(|row| answer["id"] == row.id) {
            kept += 1;
        } else if disaster.has_undone(request) {
            undone += 1;
        } else {
            lost.push(name);
        }
    }
    report.count("acknowledged", acknowledged);
    report.count("not acknowledged", requests.len() - acknowledged);
    report.count("kept", kept);
    report.count("lost after the dump", undone);
    report.forbid("lost", &lost);
    report.forbid("doubled", &doubled);
}

/// Each row must have one saga, and the state that this saga has given it.
fn compare_sagas(report: &mut DrillReport, disaster: &Disaster, rows: &[Row], sagas: &[Saga]) {
    let mut new = 0;
    let mut open_in_dump = 0;
    let mut wrong = Vec::new();
    for row in rows {
        let dumped = disaster.in_dump(row);
        if dumped.is_none() {
            new += 1;
        }
        let found: Vec<_> = sagas.iter().filter(|saga| saga.key == row.key).collect();
        match found.as_slice() {
            // Its saga has ended between the dump and the restore. The manual announces that no step repeats.
            [_] if dumped.is_some_and(Row::is_open) && row.is_open() => open_in_dump += 1,
            [saga] if !row.is_open() && row.is_paid() == has_replied(saga) => {}
            _ => wrong.push(format!("order {} ({}) with {found:?}", row.number, row.state)),
        }
    }
    let forgotten = disaster.sagas.iter().filter(|saga| !sagas.contains(saga));
    let forgotten: Vec<_> = forgotten.map(|saga| saga.key.clone()).collect();
    report.count("placed after the restore", new);
    report.count("left open by the dump", open_in_dump);
    report.count("sagas", sagas.len());
    report.forbid("without their one saga", &wrong);
    report.forbid("sagas not written back", &forgotten);
}

fn has_replied(saga: &Saga) -> bool {
    saga.outcome.as_deref() == Some("reply")
}

/// A step that has run twice shows in the balance or in the stock.
async fn wrong_totals(replicas: &Replicas, rows: &[Row]) -> Result<Vec<String>> {
    let pieces = |is_counted: fn(&Row) -> bool| -> i64 {
        rows.iter().filter(|row| is_counted(row)).map(|row| row.number as i64).sum()
    };
    let paid = pieces(Row::is_paid);
    // The dump may have the reservation of an open order.
    let reserved_max = paid + pieces(Row::is_open);
    let balance = replicas.sql("select cents from shop.accounts where customer = 'drill'").await?;
    let stock = replicas.sql("select stock from shop.products where name = 'drill'").await?;
    let charged = PLENTY - balance.parse::<i64>().context("read the balance")?;
    let reserved = PLENTY - stock.parse::<i64>().context("read the stock")?;

    let mut wrong = Vec::new();
    if charged != paid {
        wrong.push(format!("{charged} cents are charged for {paid} paid pieces"));
    }
    if !(paid..=reserved_max).contains(&reserved) {
        wrong.push(format!("{reserved} pieces are reserved for {paid} paid pieces"));
    }
    Ok(wrong)
}
