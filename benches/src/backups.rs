//! The bytes of a day of backups, one each minute, for a large table whose events are forgotten.
//!
//! A real node with the default limits runs the whole day on the real disk. Only its clocks skip the waits.
//!
//! The run fails if forgetting is five hours behind, or if the last backup does not restore every row. The goal is at
//! most 1 GB.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga::Builder;
use catga::admin::Backups;
use catga::host::Host;
use catga::prelude::*;
use catga::tools::{self, Which};
use catga_sqlite::Sqlite;
use catga_virtual_host::SkippingHost;
use futures_util::future::try_join_all;
use harness::{Figures, Goal, Options, Report, Row, bytes_in};

use crate::journal::load::runtime;
use crate::process_cluster::directory;

const SUBJECT: &str = "catga";

/// The rows of the table when the day begins, and how many of them one command adds.
const FIRST_ROWS: u64 = 200_000;
const ROWS_PER_FILL: u64 = 200;

/// The clocks skip less than the deadline of a command at once, so that work in the background does not time out.
const STEP: Duration = Duration::from_secs(5);
const STEPS_PER_MINUTE: u32 = 12;
const ORDERS_PER_STEP: u64 = 10;

const MINUTES_PER_DAY: u64 = 24 * 60;

/// Fewer bytes must not come from forgetting nothing.
const FORGOTTEN_WITHIN: Duration = Duration::from_hours(5);

const GOAL_MB: f64 = 1000.0;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = order)]
struct Placed {
    order: String,
    customer: String,
    address: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.closed", stream = Order, key = order)]
struct Closed {
    order: String,
}

#[derive(Clone, Default)]
struct Order;

// The sooner events are due, the sooner they outdate a copy of the table.
#[aggregate(name = "order", ended = "1s")]
impl Order {
    fn placed(&mut self, _event: &Placed) {}
    fn closed(&mut self, _event: &Closed) {}
}

struct Sales;

// With random keys, each few orders change pages all over the file.
#[table(
    name = "sales",
    schema = "create table sales (id text primary key, customer text, address text);
              create index sales_by_customer on sales (customer)"
)]
impl Sales {
    fn placed(event: &Placed) -> Rows {
        rows!("insert into sales values ($1, $2, $3)", event.order, event.customer, event.address)
    }
}

/// Adds orders that stay open.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "orders.fill")]
struct Fill {}

/// Places one order, and closes it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
struct Place {}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.count", reply = Option<u32>)]
struct CountSales {}

struct Shop(Table<Sales>);

#[service]
impl Shop {
    async fn fill(&self, _cmd: Fill, tx: &mut Tx) -> Answer<()> {
        for _ in 0..ROWS_PER_FILL {
            tx.create(random_order())?;
        }
        Ok(())
    }

    async fn place(&self, _cmd: Place, tx: &mut Tx) -> Answer<()> {
        let placed = random_order();
        let order = placed.order.clone();
        tx.create(placed)?.end(Closed { order });
        Ok(())
    }

    async fn count(&self, _query: CountSales) -> Answer<Option<u32>> {
        Ok(self.0.row("select count(*) from sales", ()).await?)
    }
}

fn random_id() -> String {
    Uuid::from_u128(fastrand::u128(..)).to_string()
}

fn random_order() -> Placed {
    let customer = fastrand::u32(..20_000);
    Placed {
        order: random_id(),
        customer: format!("customer-{customer}"),
        address: format!("{customer} Long Street, Springfield"),
    }
}

fn shop() -> Builder {
    Catga::builder().tables(Sqlite).name("node1").service(|n| Shop(n.table()))
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let minutes = options.pick(6 * 60, MINUTES_PER_DAY);
    let dir = directory()?;
    let backups = dir.path().join("backups");
    let runtime = runtime(2)?;
    let sent = runtime.block_on(back_up(&dir.path().join("data"), &backups, minutes))?;
    let orders = minutes * u64::from(STEPS_PER_MINUTE) * ORDERS_PER_STEP;
    runtime.block_on(check_restore(&backups, &dir.path().join("restored"), FIRST_ROWS + orders))?;

    let mut rows = Vec::new();
    let mut goals = Vec::new();
    for (case, bytes) in [("sent", sent), ("stored", bytes_in(&backups)?)] {
        let mb = bytes as f64 / 1e6;
        rows.push(Row::single(case, SUBJECT, Figures { mb: Some(mb), ..Figures::default() }));
        if minutes == MINUTES_PER_DAY {
            goals.push(Goal::at_most(case, SUBJECT, "MB", mb, GOAL_MB));
        }
    }
    let notes = vec![format!(
        "{minutes} backups, with the first one. `sent` has their new pieces, and `stored` their whole directory."
    )];
    Report { bench: "backups", payload_bytes: None, rows, goals, notes }.publish()
}

/// Fills the table, and then orders and backs up for `minutes`. Returns the bytes that the backups have sent.
async fn back_up(data: &Path, backups: &Path, minutes: u64) -> Result<u64> {
    let host = Arc::new(SkippingHost::current());
    let starting = Box::pin(shop().host(host.clone()).data_dir(data.to_owned()).start());
    let node = starting.await.context("cannot start the node")?;
    for _ in 0..FIRST_ROWS / ROWS_PER_FILL {
        node.send(Fill {}).await?;
    }
    let filled = node.position();
    let progress_bar = harness::progress(minutes);
    let mut sent = 0;
    let began = host.now();
    for minute in 0..minutes {
        order_for_a_minute(&node, &host, began + Duration::from_mins(minute)).await?;
        // As the schedule makes them. With the schedule itself, the clocks would skip during a backup.
        let backup = node.backup(Backups::new(backups).thinned()).await?;
        ensure!(backup.lacking.is_empty(), "a backup lacks {:?}", backup.lacking);
        sent += backup.new_bytes;
        progress_bar.inc(1);
    }
    progress_bar.finish_and_clear();

    let placed = || node.events().of::<Placed>().even_if_incomplete();
    let mut kept = placed().after(filled).page(1).await?;
    while kept.events.is_empty() && kept.has_more {
        kept = placed().resume(kept.next).page(1).await?;
    }
    if let Some(oldest) = kept.events.first() {
        let age = Duration::from_millis(host.wall_ms().saturating_sub(oldest.meta.at.as_millis()));
        ensure!(age < FORGOTTEN_WITHIN, "a closed order is not forgotten after {age:?}");
    }
    node.shutdown().await;
    Ok(sent)
}

/// Each order is a command with an idempotency key. The real time of the work counts towards the minute.
async fn order_for_a_minute(node: &Node, host: &SkippingHost, began: Duration) -> Result<()> {
    for step in 1..=STEPS_PER_MINUTE {
        try_join_all((0..ORDERS_PER_STEP).map(|_| place(node))).await?;
        host.skip((began + STEP * step).saturating_sub(host.now()));
    }
    Ok(())
}

async fn place(node: &Node) -> Result<()> {
    Ok(node.send(Place {}).key(random_id()).await?)
}

/// Fails unless the last backup restores a table with `expected` rows.
async fn check_restore(backups: &Path, into: &Path, expected: u64) -> Result<()> {
    Box::pin(tools::restore(backups, Which::Latest, into, "node1")).await?;
    let starting = Box::pin(shop().data_dir(into.to_owned()).start());
    let node = starting.await.context("cannot start the restored node")?;
    // The table folds the events since its copy.
    let limit = Instant::now() + Duration::from_mins(1);
    while node.projections().iter().any(|table| table.behind > 0) && Instant::now() < limit {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let found = node.ask(CountSales {}).after(node.position()).await?.map(u64::from);
    ensure!(found == Some(expected), "the restored table has {found:?} of {expected} rows");
    node.shutdown().await;
    Ok(())
}
