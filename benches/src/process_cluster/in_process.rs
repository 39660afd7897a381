//! Clients in the process of a node.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use catga::errors::Outcome;
use catga::read_models::ReadLevel;
use catga::{Command, Failure, Node};
use harness::{Figures, Recorder, SharedLatency};
use tokio::task::{JoinSet, yield_now};
use tokio::time::sleep;

use super::control::{Load, Workload};
use crate::orders::{ComputeOrder, CreateOrder, GetOrder, OrderId, WaitOrder};
use crate::saga::service::RunSteps;

/// Runs the clients for the time in `load`, after a warm-up of a fifth of that.
pub(super) async fn run(node: &Node, load: Load) -> Result<Figures> {
    let order = node.send(CreateOrder::sample(0)).await.context("no order to read")?;
    let time = Duration::from_millis(load.ms);
    let latency = SharedLatency::new();
    work(node, load, order.order_id, time / 5, &latency).await?;
    latency.take();
    let (before, start) = (node.position().offset.0, Instant::now());
    work(node, load, order.order_id, time, &latency).await?;
    let (took, latency) = (start.elapsed(), latency.take());
    let effects = (node.position().offset.0 - before) as f64;
    let effects_per_saga = (load.work == Workload::Saga).then(|| effects / latency.len() as f64);
    Ok(Figures { effects_per_saga, ..Figures::of(latency.len(), took.as_secs_f64(), &latency) })
}

async fn work(
    node: &Node,
    load: Load,
    order: OrderId,
    time: Duration,
    latency: &SharedLatency,
) -> Result<()> {
    let until = Instant::now() + time;
    let mut clients = JoinSet::new();
    for number in 0..load.clients as u64 {
        let client = Client { node: node.clone(), number, order, until };
        clients.spawn(client.work(load.work, latency.recorder()));
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    Ok(())
}

struct Client {
    node: Node,
    number: u64,
    order: OrderId,
    until: Instant,
}

/// Time limit for the last command of a client.
const GIVEN_UP: Duration = Duration::from_secs(10);
/// Pause before a retry.
const BREATH: Duration = Duration::from_millis(1);

/// Number of immediate reads before a client yields.
const TURN: u64 = 256;

impl Client {
    async fn work(self, work: Workload, mut latency: Recorder) -> Result<()> {
        let sample = CreateOrder::sample(self.number);
        let (mut start, mut ops) = (Instant::now(), 0);
        while start < self.until {
            match work {
                Workload::Write => self.write(|| sample.clone()).await?,
                Workload::Compute => self.write(|| ComputeOrder { order: sample.clone() }).await?,
                Workload::Wait => self.write(|| WaitOrder { order: sample.clone() }).await?,
                Workload::Saga => self.write(|| RunSteps { order: sample.clone() }).await?,
                Workload::ReadLocal => self.read(ReadLevel::Local).await?,
                Workload::ReadLinearizable => self.read(ReadLevel::Linearizable).await?,
            }
            let end = Instant::now();
            latency.record(end - start);
            start = end;
            ops += 1;
            if work == Workload::ReadLocal && ops % TURN == 0 {
                yield_now().await;
                start = Instant::now();
            }
        }
        Ok(())
    }

    /// Commands that were not executed are retried, and the wait counts.
    async fn write<C: Command>(&self, command: impl Fn() -> C) -> Result<()> {
        loop {
            match self.node.send(command()).await {
                Ok(_) => return Ok(()),
                Err(Failure::Fault(fault))
                    if fault.outcome() == Outcome::NotExecuted
                        && self.until.elapsed() < GIVEN_UP =>
                {
                    sleep(BREATH).await;
                }
                Err(error) => bail!("`{}` failed: {error}", C::NAME),
            }
        }
    }

    async fn read(&self, level: ReadLevel) -> Result<()> {
        self.node.ask(GetOrder { order_id: self.order }).level(level).await?;
        Ok(())
    }
}
