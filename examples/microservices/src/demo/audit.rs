//! Compares the four services with the answers that the clients got.

use std::fs;
use std::io::{Write, stdout};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use catga_cli::client::{Call, Client};
use catga_cli::operator_token;
use catga_fleet::Server;
use microservices::notifications::Digest;
use microservices::payments::Revenue;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::sleep;

use super::customer::{Case, Ledger};
use super::{POLL_INTERVAL, SKU, STOCK, TIMEOUT, send};

/// A process that runs each service. One process may run several.
#[derive(Clone, Copy)]
pub(super) struct Services<'a> {
    pub(super) orders: &'a Server,
    pub(super) payments: &'a Server,
    pub(super) inventory: &'a Server,
    pub(super) notifications: &'a Server,
}

/// The list of open sagas, of which only the length matters.
#[derive(Deserialize)]
struct OpenSagas {
    items: Vec<IgnoredAny>,
}

/// One line of the report.
struct Count {
    name: &'static str,
    expected: i128,
    found: i128,
}

impl Count {
    fn new(name: &'static str, expected: u64, found: impl Into<i128>) -> Self {
        Self { name, expected: expected.into(), found: found.into() }
    }

    fn is_right(&self) -> bool {
        self.expected == self.found
    }
}

/// Prints the counts, and fails if one is wrong.
pub(super) async fn run(services: Services<'_>, ledger: &Ledger) -> Result<()> {
    // A saga answers before its compensations have run, and notifications copies events a little after they were
    // recorded. So count again until all is right or the time is over.
    let since = Instant::now();
    let mut counts = read_counts(services, ledger).await?;
    while !counts.iter().all(Count::is_right) && since.elapsed() < TIMEOUT {
        sleep(5 * POLL_INTERVAL).await;
        counts = read_counts(services, ledger).await?;
    }

    let mut out = stdout().lock();
    writeln!(out, "\n{:>52}", "orders")?;
    for (case, sum) in &ledger.answered {
        writeln!(out, "  {:<38}{:>12}", case.description(), sum.orders)?;
    }
    writeln!(out, "\n{:>52}{:>14}", "expected", "found")?;
    for count @ Count { name, expected, found } in &counts {
        let mark = if count.is_right() { "" } else { "  WRONG" };
        writeln!(out, "  {name:<38}{expected:>12}{found:>14}{mark}")?;
    }
    ensure!(
        counts.iter().all(Count::is_right),
        "the counts differ from the answers to the clients"
    );
    Ok(writeln!(out, "\nPassed: money, stock and orders add up.")?)
}

/// Asks each service for its counts, and computes what they should be.
async fn read_counts(services: Services<'_>, ledger: &Ledger) -> Result<[Count; 8]> {
    let Services { orders, payments, inventory, notifications } = services;
    // Read the open sagas first: once there are none, the money and the stock are final.
    let open: OpenSagas = read(orders, "/cluster/sagas").await?;
    let open_in_payments: OpenSagas = read(payments, "/cluster/sagas").await?;
    let order_count: u64 = read(orders, "/orders/count").await?;
    let revenue: Revenue = read(payments, "/revenue").await?;
    let stock: u64 = read(inventory, &format!("/stock/{SKU}")).await?;
    let digest: Digest = read(notifications, "/digest").await?;

    let placed = ledger.sum_of(Case::Placed);
    let kept = i128::from(revenue.charged) - i128::from(revenue.refunded);
    Ok([
        Count::new("orders: open sagas", 0, open.items.len() as u64),
        Count::new("orders: placed", placed.orders, order_count),
        Count::new("payments: open sagas", 0, open_in_payments.items.len() as u64),
        Count::new("payments: cents less refunds", placed.cents + ledger.invoiced_cents, kept),
        Count::new("inventory: pieces", u64::from(STOCK) - placed.pieces, stock),
        Count::new("notifications: orders", placed.orders, digest.orders),
        Count::new("notifications: cents charged", revenue.charged, digest.charged),
        Count::new("notifications: cents refunded", revenue.refunded, digest.refunded),
    ])
}

/// Reads `path` as an operator.
async fn read<T: DeserializeOwned>(server: &Server, path: &str) -> Result<T> {
    let token = match operator_token().map_err(anyhow::Error::msg)? {
        Some(token) => token,
        None => fs::read_to_string(server.options().dir.join("admin-token"))?,
    };
    let call = Call::get(path).header("authorization", format!("Bearer {}", token.trim()));
    let answer = send(&mut Client::new(vec![server.address()]), &call).await?;
    answer.json().with_context(|| format!("cannot decode the answer to GET {path}: {answer:?}"))
}
