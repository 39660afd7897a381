//! How far a table is behind the journal while clients write as fast as they can.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga::prelude::*;
use catga::tables::TableBackend;
use catga::{Rows, Table, rows, table};
use harness::load::{self, Writer};
use harness::{Figures, Latency};
use tokio::task::JoinSet;

use crate::process_cluster::directory;

pub(super) const CLIENTS: usize = 64;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "article.sell")]
struct Sell {
    sku: String,
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.wait", level = Session)]
struct Wait {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "article.sold", stream = Article, key = sku)]
struct Sold {
    sku: String,
}

struct Article;

impl catga::Stream for Article {
    const CATEGORY: &'static str = "article";
}

struct Sales;

#[table(
    name = "pieces",
    version = 1,
    schema = "create table pieces (sku text primary key, sold bigint not null)"
)]
impl Sales {
    fn sold(event: &Sold) -> Rows {
        rows!(
            "insert into pieces values ($1, 1) on conflict (sku) do update set sold = pieces.sold + 1",
            event.sku
        )
    }
}

/// It does not read the table, so its commands do not wait for the rows.
struct Shop;

#[service]
impl Shop {
    async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
        tx.append(Sold { sku: cmd.sku });
        Ok(())
    }
}

struct Reports {
    _sales: Table<Sales>,
}

#[service]
impl Reports {
    /// The node runs it once the table has what its caller has seen.
    async fn wait(&self, _query: Wait) -> Answer<()> {
        Ok(())
    }
}

#[derive(Clone)]
struct Seller(Node, u64);

impl Writer for Seller {
    async fn write(&mut self) -> Result<()> {
        let sku = format!("article-{}", fastrand::u64(..self.1));
        Ok(self.0.send(Sell { sku }).await?)
    }
}

/// Lets the clients write for `before`, and then measures for `time`. Returns the rate of the commands, the quantiles of
/// the lag, and the most events that the rows have lacked.
pub(super) async fn round(
    tables: impl TableBackend,
    skus: u64,
    (before, time): (Duration, Duration),
) -> Result<Figures> {
    let dir = directory()?;
    let mut limits = catga::Limits::default();
    limits.visible_wait = limits.deadline;
    let builder = Catga::builder().limits(limits).tables(tables).service(|_| Shop);
    let builder = builder.service(|n| Reports { _sales: n.table() }).data_dir(dir.path());
    let node = builder.start().await.context("cannot start the node")?;
    let (sellers, mut samples) = (vec![Seller(node.clone(), skus); CLIENTS], JoinSet::new());
    if !before.is_zero() {
        load::run(&sellers, before).await?;
    }
    let mut behind = 0;
    // At a fixed rate, so that a long lag is sampled as often as a short one.
    let sample = async {
        let mut interval = tokio::time::interval(SAMPLE_INTERVAL);
        loop {
            interval.tick().await;
            behind = node.projections().iter().map(|table| table.behind).fold(behind, u64::max);
            let (node, position, start) = (node.clone(), node.position(), Instant::now());
            samples.spawn(async move {
                node.ask(Wait {}).after(position).await.map(|()| start.elapsed())
            });
        }
    };
    let written = tokio::select! {
        written = load::run(&sellers, time) => written?,
        never = sample => never,
    };
    let mut lag = Latency::new();
    for sample in samples.join_all().await {
        lag.record(sample?);
    }
    node.shutdown().await;
    let (p50_us, p99_us) = (Some(lag.us(0.5)), Some(lag.us(0.99)));
    let (events, ops_per_s) = (Some(behind), written.ops_per_s);
    Ok(Figures { events, ops_per_s, p50_us, p99_us, ..Figures::default() })
}
