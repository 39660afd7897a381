//! The clients of the order service: they place varied orders, and read a sample back.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, Result};
use harness::connection::Connection;
use harness::{Figures, Latency, Recorder, SharedLatency};
use tokio::task::JoinSet;

use crate::process::NodeProcess;

pub(crate) const CLIENTS: u64 = 64;
pub(crate) const CUSTOMERS: u32 = 50_000;
pub(crate) const PRODUCTS: u32 = 5_000;

/// One of so many orders is remembered for reads.
const SAMPLE: u32 = 100;

/// The number of measured reads.
const READS: usize = 2000;

/// The orders that one service has acknowledged.
#[derive(Default)]
pub(crate) struct Customers {
    pub(crate) placed: u64,
    pub(crate) use_keys: bool,
    /// The paths of a sample, in random order.
    paths: Vec<String>,
}

impl Customers {
    /// Customers who send each order with an idempotency key.
    pub(crate) fn with_keys() -> Self {
        Self { use_keys: true, ..Self::default() }
    }

    /// Places `orders`. The time ends when the view has them all.
    pub(crate) async fn place(&mut self, node: &mut NodeProcess, orders: u64) -> Result<Figures> {
        let (latency, start) = (SharedLatency::new(), Instant::now());
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let share = (orders + number) / CLIENTS;
            clients.spawn(client(node.address, share, self.use_keys, latency.recorder()));
        }
        while let Some(paths) = clients.join_next().await {
            self.paths.extend(paths??);
        }
        node.wait_for_view().await?;
        let figures = Figures::of(orders, start.elapsed().as_secs_f64(), &latency.take());
        self.placed += orders;
        fastrand::shuffle(&mut self.paths);
        Ok(figures)
    }

    /// Reads orders of all ages by their ids, one at a time. Until the next order they are the same ones.
    pub(crate) async fn read(&self, node: &NodeProcess) -> Result<Figures> {
        let mut connection = Connection::open(node.address).await?;
        let (mut latency, before, start) = (Latency::new(), node.read_bytes()?, Instant::now());
        for path in self.paths.iter().take(READS) {
            let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
            let sent = Instant::now();
            connection.call(request.as_bytes()).await?;
            latency.record(sent.elapsed());
        }
        let figures = Figures::of(latency.len(), start.elapsed().as_secs_f64(), &latency);
        let from_disk = (node.read_bytes()? - before) as f64 / latency.len() as f64;
        Ok(Figures { bytes_per_op: Some(from_disk), ..figures })
    }
}

/// Places orders one after the other, and returns the paths of a sample.
async fn client(
    address: SocketAddr,
    orders: u64,
    use_keys: bool,
    mut latency: Recorder,
) -> Result<Vec<String>> {
    let mut connection = Connection::open(address).await?;
    let mut paths = Vec::new();
    for _ in 0..orders {
        let (request, sent) = (order(use_keys), Instant::now());
        let answer = connection.call(request.as_bytes()).await?;
        latency.record(sent.elapsed());
        if fastrand::u32(..SAMPLE) == 0 {
            paths
                .push(answer.header("location").context("an order without a location")?.to_owned());
        }
    }
    Ok(paths)
}

fn order(with_key: bool) -> String {
    let body = format!(
        r#"{{"productId":"PROD-{:05}","quantity":{},"customerId":"customer-{:06}"}}"#,
        fastrand::u32(..PRODUCTS),
        fastrand::u32(1..=12),
        fastrand::u32(..CUSTOMERS)
    );
    let key = with_key.then(|| format!("idempotency-key: {:032x}\r\n", fastrand::u128(..)));
    format!(
        "POST /orders HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n{}\
         content-length: {}\r\n\r\n{body}",
        key.unwrap_or_default(),
        body.len()
    )
}
