//! The clients of the order service: they place varied orders, and read a sample back.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::connection::Connection;
use harness::{Figures, Latency, Recorder, SharedLatency};
use tokio::task::JoinSet;

use crate::process::NodeProcess;

pub(crate) const CLIENTS: u64 = 64;
pub(crate) const CUSTOMERS: u32 = 50_000;
pub(crate) const PRODUCTS: u32 = 5_000;

/// One of so many orders is remembered for reads: 20,000 of a million.
const SAMPLE: u32 = 50;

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

    /// The paths of a sample of the orders.
    pub(crate) fn order_paths(&self) -> &[String] {
        &self.paths
    }

    /// Places `orders`. The time ends when the view has them all.
    pub(crate) async fn place(&mut self, node: &mut NodeProcess, orders: u64) -> Result<Figures> {
        let (latency, start) = (SharedLatency::new(), Instant::now());
        let mut clients = JoinSet::new();
        for number in 0..CLIENTS {
            let client = Client::connect(node.address, self.use_keys, &latency).await?;
            clients.spawn(client.place_all((orders + number) / CLIENTS));
        }
        self.join(clients).await?;
        node.wait_for_view().await?;
        Ok(Figures::of(orders, start.elapsed().as_secs_f64(), &latency.take()))
    }

    /// Places orders for `time`. Returns the latencies of the acknowledged ones, and the number of the others.
    pub(crate) async fn place_for(
        &mut self,
        address: SocketAddr,
        clients: usize,
        time: Duration,
    ) -> Result<(Latency, u64)> {
        let (latency, until) = (SharedLatency::new(), Instant::now() + time);
        let mut connected = Vec::new();
        for _ in 0..clients {
            connected.push(Client::connect(address, self.use_keys, &latency).await?);
        }
        let failed =
            self.join(connected.into_iter().map(|it| it.place_until(until)).collect()).await?;
        Ok((latency.take(), failed))
    }

    /// Waits for the clients, and returns the number of their failed orders.
    async fn join(&mut self, clients: JoinSet<Result<Client>>) -> Result<u64> {
        let mut failed = 0;
        for client in clients.join_all().await {
            let client = client?;
            self.placed += client.placed;
            self.paths.extend(client.paths);
            failed += client.failed;
        }
        fastrand::shuffle(&mut self.paths);
        Ok(failed)
    }

    /// Reads orders of all ages by their ids, one at a time. Until the next order they are the same ones.
    pub(crate) async fn read(&self, node: &NodeProcess) -> Result<Figures> {
        let mut connection = Connection::open(node.address).await?;
        let (mut latency, before, start) = (Latency::new(), node.read_bytes()?, Instant::now());
        for path in self.paths.iter().take(READS) {
            let request = get(path);
            let sent = Instant::now();
            connection.call(request.as_bytes()).await?;
            latency.record(sent.elapsed());
        }
        let figures = Figures::of(latency.len(), start.elapsed().as_secs_f64(), &latency);
        let from_disk = (node.read_bytes()? - before) as f64 / latency.len() as f64;
        Ok(Figures { bytes_per_op: Some(from_disk), ..figures })
    }
}

/// Places orders one after the other, on one connection.
struct Client {
    address: SocketAddr,
    connection: Connection,
    use_keys: bool,
    latency: Recorder,
    placed: u64,
    failed: u64,
    /// The paths of a sample.
    paths: Vec<String>,
}

impl Client {
    async fn connect(address: SocketAddr, use_keys: bool, latency: &SharedLatency) -> Result<Self> {
        let (connection, latency) = (Connection::open(address).await?, latency.recorder());
        Ok(Self { address, connection, use_keys, latency, placed: 0, failed: 0, paths: Vec::new() })
    }

    /// Stops at the first failure.
    async fn place_all(mut self, orders: u64) -> Result<Self> {
        while self.placed < orders {
            self.place().await?;
        }
        Ok(self)
    }

    /// Counts a failure, and goes on with a new connection.
    async fn place_until(mut self, until: Instant) -> Result<Self> {
        while Instant::now() < until {
            if let Err(error) = self.place().await {
                self.failed += 1;
                self.connection = Connection::open(self.address).await.context(error)?;
            }
        }
        Ok(self)
    }

    async fn place(&mut self) -> Result<()> {
        let (request, sent) = (order(self.use_keys), Instant::now());
        let answer = self.connection.call(request.as_bytes()).await?;
        self.latency.record(sent.elapsed());
        self.placed += 1;
        if fastrand::u32(..SAMPLE) == 0 {
            let path = answer.header("location").context("an order without a location")?;
            self.paths.push(path.to_owned());
        }
        Ok(())
    }
}

/// The request that reads `path`.
pub(crate) fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n")
}

/// The id of the customer with this number, which is below [`CUSTOMERS`].
pub(crate) fn customer_id(number: u32) -> String {
    format!("customer-{number:06}")
}

fn order(with_key: bool) -> String {
    let body = format!(
        r#"{{"productId":"PROD-{:05}","quantity":{},"customerId":"{}"}}"#,
        fastrand::u32(..PRODUCTS),
        fastrand::u32(1..=12),
        customer_id(fastrand::u32(..CUSTOMERS))
    );
    let key = with_key.then(|| format!("idempotency-key: {:032x}\r\n", fastrand::u128(..)));
    format!(
        "POST /orders HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n{}\
         content-length: {}\r\n\r\n{body}",
        key.unwrap_or_default(),
        body.len()
    )
}
