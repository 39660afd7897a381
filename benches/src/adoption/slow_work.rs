//! Work that waits for another system: a subscriber with concurrency, and sends with a limit by key.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga::prelude::*;
use harness::Figures;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Round;
use crate::process_cluster::directory;

const WORK_TIME: Duration = Duration::from_millis(20);

const STREAMS: u64 = 200;

const SENDS_PER_COMMAND: u64 = 100;

const SENDS_AT_ONCE: usize = 4;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = order)]
struct Placed {
    order: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.shipped", stream = Order, key = order)]
struct Shipped {
    order: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.billed", stream = Order, key = order)]
struct Billed {
    order: u64,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn placed(&mut self, _event: &Placed) {}
    fn shipped(&mut self, _event: &Shipped) {}
    fn billed(&mut self, _event: &Billed) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "report.request")]
struct RequestReports {
    tenant: u64,
    count: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "report.write")]
struct WriteReport {
    tenant: u64,
}

struct Office {
    /// Gets the order of each mail and bill, and the tenant of each report.
    done: UnboundedSender<u64>,
}

#[service]
impl Office {
    #[subscriber(name = "mail", each = "cluster", from = "start", concurrency = 32)]
    async fn mail(&self, event: &Placed) -> Result<(), Fault> {
        self.work(event.order).await
    }

    #[subscriber(name = "bill", each = "cluster", from = "start", concurrency = 32)]
    async fn bill(&self, event: &Shipped, tx: &mut Tx) -> Result<(), Fault> {
        tokio::time::sleep(WORK_TIME).await;
        tx.append(Billed { order: event.order });
        Ok(())
    }

    #[subscriber(name = "billed", each = "node", from = "start")]
    async fn billed(&self, event: &Billed) -> Result<(), Fault> {
        self.done.send(event.order).map_err(Fault::from_error)
    }

    async fn request(&self, cmd: RequestReports, tx: &mut Tx) -> Answer<()> {
        for _ in 0..cmd.count {
            tx.send(WriteReport { tenant: cmd.tenant }).concurrency(&cmd.tenant, SENDS_AT_ONCE);
        }
        Ok(())
    }

    async fn write(&self, cmd: WriteReport, _tx: &mut Tx) -> Answer<()> {
        Ok(self.work(cmd.tenant).await?)
    }
}

impl Office {
    async fn start(dir: &std::path::Path) -> Result<(Node, UnboundedReceiver<u64>)> {
        let (done, results) = unbounded_channel();
        Ok((Catga::builder().data_dir(dir).service(|_| Self { done }).start().await?, results))
    }

    async fn work(&self, number: u64) -> Result<(), Fault> {
        tokio::time::sleep(WORK_TIME).await;
        self.done.send(number).map_err(Fault::from_error)
    }
}

/// Its value is the time from the first publication until the subscriber has handled all streams. If it `records`,
/// that includes the commit of an effect for each.
pub(super) async fn subscriber(records: bool) -> Result<Round> {
    let dir = directory()?;
    let (node, mut mails) = Office::start(dir.path()).await?;
    let start = Instant::now();
    let published = (0..STREAMS).map(async |order| match records {
        true => node.publish(Shipped { order }).await,
        false => node.publish(Placed { order }).await,
    });
    futures_util::future::try_join_all(published).await?;
    for _ in 0..STREAMS {
        mails.recv().await.context("the node has stopped")?;
    }
    let value = start.elapsed().as_secs_f64();
    node.shutdown().await;
    Ok(Round { value, figures: Figures { ms: Some(value * 1e3), ..Figures::default() } })
}

/// Its value is the place of another tenant's send among those that end after it was requested.
pub(super) async fn fair_sends(waiting: u64) -> Result<Round> {
    let dir = directory()?;
    let (node, mut reports) = Office::start(dir.path()).await?;
    let mut sent = 0;
    while sent < waiting + reports.len() as u64 {
        node.send(RequestReports { tenant: 1, count: SENDS_PER_COMMAND }).await?;
        sent += SENDS_PER_COMMAND;
    }
    while reports.try_recv().is_ok() {}
    let (start, mut place) = (Instant::now(), 1.0);
    node.send(RequestReports { tenant: 2, count: 1 }).await?;
    while reports.recv().await.context("the node has stopped")? == 1 {
        place += 1.0;
    }
    let ms = Some(start.elapsed().as_secs_f64() * 1e3);
    node.shutdown().await;
    Ok(Round { value: place, figures: Figures { events: Some(waiting), ms, ..Figures::default() } })
}
