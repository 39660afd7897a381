//! How fast a copy of events catches up, and how far an idle one is behind.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga::prelude::*;
use harness::{Figures, Latency, Measurement, Row, take_turns};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{sleep, timeout};

use super::callee::{Callee, import};
use super::plan::Plan;
use crate::orders::{CreateOrder, OrderCreated};
use crate::process_cluster::directory;

pub(super) const CATCH_UP: &str = "copy/catch-up";
pub(super) const IDLE: &str = "copy/idle";

/// The longest wait for a copy.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The pause before each event of an idle copy, in which its next read reaches the source.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) fn rows(plan: &Plan<'_>) -> Result<Vec<Row>> {
    let Plan { options, runtime, .. } = plan;
    let mut rows = Vec::new();
    if options.wants("nats") && options.wants_case(CATCH_UP, None) {
        let source = runtime.block_on(Callee::start(plan.orders))?;
        let round = || runtime.block_on(catch_up(&source, plan.orders));
        rows.extend(take_turns(options, plan.rounds, vec![measurement(CATCH_UP, round)])?);
        runtime.block_on(source.stop());
    }
    let round = || runtime.block_on(idle(options.pick(100, 300)));
    rows.extend(take_turns(options, plan.rounds, vec![measurement(IDLE, round)])?);
    Ok(rows)
}

fn measurement<'a>(case: &str, round: impl FnMut() -> Result<Figures> + 'a) -> Measurement<'a> {
    let (case, round) = (case.to_owned(), Box::new(round));
    Measurement { case, subject: "nats", settings: "", clients: None, round }
}

/// Measures from the start of a new importer until its projection has all `events`.
async fn catch_up(source: &Callee, events: u64) -> Result<Figures> {
    let (dir, start) = (directory()?, Instant::now());
    let builder = Catga::builder().data_dir(dir.path()).service(|n| Counter(n.projection()));
    let importer =
        builder.import(import(&source.url()).events::<(OrderCreated,)>()).start().await?;
    while importer.ask(CountCopies {}).await? < events {
        ensure!(start.elapsed() < TIMEOUT, "the copy has not caught up within {TIMEOUT:?}");
        sleep(Duration::from_millis(2)).await;
    }
    let seconds = start.elapsed().as_secs_f64();
    importer.shutdown().await;
    Ok(Figures {
        events: Some(events),
        ops_per_s: Some(events as f64 / seconds),
        ns_per_op: Some(seconds * 1e9 / events as f64),
        ..Figures::default()
    })
}

/// Measures from the answer to each of `events` orders until a subscriber of the importer has its event.
async fn idle(events: usize) -> Result<Figures> {
    let (source, dir) = (Callee::start(0).await?, directory()?);
    let (sender, mut arrivals) = unbounded_channel();
    let builder = Catga::builder().data_dir(dir.path()).service(|_| Arrivals(sender));
    let importer =
        builder.import(import(&source.url()).events::<(OrderCreated,)>()).start().await?;
    let mut lag_of_next = async || {
        sleep(PAUSE).await;
        source.node.send(CreateOrder::sample(7)).await?;
        let answered = Instant::now();
        let arrived = timeout(TIMEOUT, arrivals.recv()).await.ok().flatten();
        anyhow::Ok(arrived.context("an event was not copied")?.saturating_duration_since(answered))
    };
    // The first event also waits for the connection.
    lag_of_next().await?;
    let mut lags = Latency::new();
    for _ in 0..events {
        lags.record(lag_of_next().await?);
    }
    importer.shutdown().await;
    source.stop().await;
    let [p50_us, p99_us, max_us] = [0.5, 0.99, 1.0].map(|quantile| Some(lags.us(quantile)));
    Ok(Figures { p50_us, p99_us, max_us, ..Figures::default() })
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Count(u64);

#[projection(name = "copies", version = 1)]
impl Count {
    fn created(&mut self, _event: &OrderCreated) {
        self.0 += 1;
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "copies.count", reply = u64, level = Local)]
struct CountCopies {}

struct Counter(View<Count>);

#[service]
impl Counter {
    async fn count(&self, _query: CountCopies) -> Answer<u64> {
        Ok(self.0.read(|count| count.0)?)
    }
}

/// Sends the time at which each event arrives.
struct Arrivals(UnboundedSender<Instant>);

#[service]
impl Arrivals {
    #[subscriber(name = "arrivals", each = "node", from = "start")]
    async fn note(&self, _event: &OrderCreated, _delivery: &Delivery) -> Result<(), String> {
        self.0.send(Instant::now()).map_err(|error| error.to_string())
    }
}
