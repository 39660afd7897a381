//! Compares the bank, the warehouse and each node with the answers that the clients got.

use std::fs;
use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use catga_cli::client::{Call, Client};
use catga_cli::operator_token;
use catga_fleet::Server;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::sleep;

use super::customer::Case::{NumberTaken, OutOfStock, PaidInTime, Placed};
use super::customer::{Case, Ledger};
use super::requests::expect;
use super::{SKU, STOCK, TIMEOUT};
use crate::bank::Money;
use crate::processes::Processes;
use crate::shop::order::Sales;

/// The list of open sagas, of which only the length matters.
#[derive(Deserialize)]
struct OpenSagas {
    items: Vec<IgnoredAny>,
}

/// One line of the report.
struct Count {
    name: String,
    /// What the answers to the clients imply.
    expected: u64,
    /// What the process has answered.
    found: u64,
}

impl Count {
    fn is_right(&self) -> bool {
        self.expected == self.found
    }
}

/// Prints the counts, and fails if one is wrong.
pub(super) async fn run(processes: &Processes, ledger: &Ledger) -> Result<()> {
    // A saga answers before its compensations have run, so count again until all is right or the time is over.
    let since = Instant::now();
    let mut counts = read_counts(processes, ledger).await?;
    while !counts.iter().all(Count::is_right) && since.elapsed() < TIMEOUT {
        sleep(Duration::from_millis(100)).await;
        counts = read_counts(processes, ledger).await?;
    }

    let mut out = stdout().lock();
    writeln!(out, "\n{:>48}", "sagas")?;
    for (case, sales) in &ledger.answered {
        writeln!(out, "  {:<34}{:>12}", case.description(), sales.orders)?;
    }
    writeln!(out, "\n{:>48}{:>14}", "expected", "found")?;
    for count @ Count { name, expected, found } in &counts {
        let mark = if count.is_right() { "" } else { "  WRONG" };
        writeln!(out, "  {name:<34}{expected:>12}{found:>14}{mark}")?;
    }
    ensure!(
        counts.iter().all(Count::is_right),
        "the counts differ from the answers to the clients"
    );
    Ok(writeln!(out, "\nPassed: money, stock and orders add up.")?)
}

/// Asks each process for its counts, and computes from `ledger` what they should be.
async fn read_counts(processes: &Processes, ledger: &Ledger) -> Result<Vec<Count>> {
    // Adds up one field over all answered orders of some cases.
    let sum = |cases: &[Case], field: fn(&Sales) -> u64| -> u64 {
        cases.iter().filter_map(|case| ledger.answered.get(case)).map(field).sum()
    };
    let mut counts = Vec::new();
    let mut add =
        |name: &str, expected, found| counts.push(Count { name: name.into(), expected, found });

    // Read the open sagas first: once there are none, the other counts are final.
    let open: OpenSagas = read(&processes.shop.all()[0], "/cluster/sagas").await?;
    add("open sagas", 0, open.items.len() as u64);

    // The saga charges the card first, so an order that a later step rejects is charged and then refunded.
    let money: Money = read(&processes.bank, "/money").await?;
    add(
        "cents charged",
        sum(&[Placed, OutOfStock, NumberTaken], |sales| sales.cents),
        money.charged,
    );
    add("cents refunded", sum(&[OutOfStock, NumberTaken], |sales| sales.cents), money.refunded);

    let sold = [Placed, PaidInTime];
    let free = read(&processes.warehouse, &format!("/stock/{SKU}")).await?;
    add("pieces in stock", u64::from(STOCK) - sum(&sold, |sales| sales.pieces), free);
    for node in processes.shop.all() {
        let name = &node.options().node;
        let sales: Sales = read(node, "/sales").await?;
        add(&format!("orders at {name}"), sum(&sold, |sales| sales.orders), sales.orders);
        add(
            &format!("cents of the orders at {name}"),
            sum(&sold, |sales| sales.cents),
            sales.cents,
        );
    }
    Ok(counts)
}

/// Reads `path` as an operator.
async fn read<T: DeserializeOwned>(server: &Server, path: &str) -> Result<T> {
    let token = match operator_token().map_err(anyhow::Error::msg)? {
        Some(token) => token,
        None => fs::read_to_string(server.options().dir.join("admin-token"))?,
    };
    let call = Call::get(path).header("authorization", format!("Bearer {}", token.trim()));
    let answer = expect(&mut Client::new(vec![server.address()]), &call, None).await;
    // The error includes the request headers, so redact the token.
    let answer = answer.map_err(|error| anyhow!(error.to_string().replace(token.trim(), "…")))?;
    answer.json().with_context(|| format!("cannot decode the answer to GET {path}: {answer:?}"))
}
