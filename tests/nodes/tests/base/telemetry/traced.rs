//! Handlers with spans, subscribers and a saga for the stock of the sample shop, on simulated machines that serve HTTP.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::http::{Routes, Server, post};
use catga::prelude::*;
use catga::telemetry::{Telemetry, layer_from};
use catga::utoipa::{self, ToSchema};
use catga::{Environment, Outside};
use catga_host::Host;
use catga_tests::shop::{Shelf, StockAdded, Total};
use catga_tests::{TestCluster, leader, name};
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;
use tracing::instrument::WithSubscriber;
use tracing::{Dispatch, Instrument, Level};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// The product `broken` fails, `gone` is rejected without a record, and `unpaid` has a saga that stays open.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place", error = SoldOut)]
pub(super) struct Place {
    pub(super) product: String,
    pub(super) takes_ms: u64,
}

#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(super) enum SoldOut {
    #[error("it is sold out")]
    #[rejection(code = "sold-out", transient)]
    Today,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.fulfil")]
struct Fulfil {
    product: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.ship")]
struct Ship {}

struct TracedOrders {
    _total: View<Total>,
    _bank: Outside<io::Error>,
}

#[service]
impl TracedOrders {
    async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<(), SoldOut> {
        let pricing = sleep(Duration::from_millis(cmd.takes_ms));
        pricing.instrument(tracing::info_span!("price", product = cmd.product)).await;
        match &*cmd.product {
            "broken" => return Err(Fault::internal("the price list is broken").into()),
            "gone" => return Err(SoldOut::Today.into()),
            _ => {}
        }
        let added = StockAdded { shelf: cmd.product.clone(), amount: 1 };
        tx.open::<Shelf>(&cmd.product).await?.emit(added)?;
        tx.send(Fulfil { product: cmd.product });
        Ok(())
    }

    async fn fulfil(&self, cmd: Fulfil, saga: &Saga) -> Answer<()> {
        if cmd.product == "unpaid" {
            saga.sleep(Duration::from_hours(24)).await;
        }
        let charge = || async {
            sleep(Duration::from_millis(20)).await;
            Answer::<()>::Ok(())
        };
        saga.run("charge", charge).await?;
        saga.send(Ship {}).await
    }

    async fn ship(&self, _cmd: Ship, _tx: &mut Tx) -> Answer<()> {
        Ok(())
    }

    #[subscriber(name = "mail", each = "cluster", from = "now")]
    async fn mail(&self, event: &StockAdded, delivery: &Delivery) -> Result<(), String> {
        match event.shelf == "unmailed" && delivery.attempt == 1 {
            true => Err("the mail server is down".to_owned()),
            false => Ok(()),
        }
    }

    #[subscriber(name = "cache", each = "node", from = "now")]
    async fn cache(&self, _event: &StockAdded, _delivery: &Delivery) -> Result<(), String> {
        Ok(())
    }
}

pub(super) fn with_orders(builder: catga::Builder) -> catga::Builder {
    builder.service(|n| TracedOrders { _total: n.projection(), _bank: n.outside("bank") })
}

/// The lines that a subscriber has logged.
#[derive(Clone, Default)]
pub(super) struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("not poisoned").extend(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    pub(super) fn lines_with(&self, text: &str) -> Vec<String> {
        let log = self.0.lock().expect("not poisoned");
        String::from_utf8_lossy(&log)
            .lines()
            .filter(|it| it.contains(text))
            .map(Into::into)
            .collect()
    }
}

/// A subscriber of a program's own, with the layer of Catga.
pub(super) fn subscriber(variables: &[(&str, &str)]) -> (Dispatch, Telemetry, Log) {
    let variables = Environment::from_iter(variables.iter().copied());
    let (layer, telemetry) = layer_from(&variables).expect("a thread");
    let log = Log::default();
    let writer = log.clone();
    let lines =
        tracing_subscriber::fmt::layer().with_ansi(false).with_writer(move || writer.clone());
    let filter =
        Targets::new().with_target("catga", Level::WARN).with_target(module_path!(), Level::INFO);
    (tracing_subscriber::registry().with(layer).with(lines).with(filter).into(), telemetry, log)
}

/// Three nodes that serve HTTP.
pub(super) struct TracedNodes {
    cluster: TestCluster,
    pub(super) nodes: Vec<Node>,
}

impl TracedNodes {
    /// Starts each node under its subscriber.
    pub(super) async fn start(cluster: TestCluster, subscribers: [&Dispatch; 3]) -> Self {
        let start = |(number, subscriber): (usize, &Dispatch)| {
            cluster.start(number, with_orders(Catga::builder())).with_subscriber(subscriber.clone())
        };
        let nodes = join_all(subscribers.into_iter().enumerate().map(start)).await;
        for node in &nodes {
            let routes = Routes::new("Shop").public().route("/orders", post::<Place>());
            tokio::spawn(Server::new(node.clone(), routes).drain_on(std::future::pending()).run());
        }
        cluster.wait_until("all serve", || nodes.iter().all(|it| it.endpoint().is_some())).await;
        Self { cluster, nodes }
    }

    pub(super) fn leader(&self) -> usize {
        leader(&self.nodes)
    }

    pub(super) async fn lead(&self, number: usize) {
        if self.leader() != number {
            let config = self.nodes[self.leader()].cluster();
            config.lead(name(number)).await.expect("the leadership is transferred");
        }
        sleep(Duration::from_secs(1)).await;
        assert_eq!(self.leader(), number);
    }

    /// Posts an order with further `headers`, and returns the response.
    pub(super) async fn order(&self, at: usize, order: (&str, u64), headers: &str) -> String {
        let body = format!(r#"{{"product": "{}", "takes_ms": {}}}"#, order.0, order.1);
        let headers = format!("{headers}content-type: application/json\r\n");
        self.request(at, "POST /orders", &headers, &body).await
    }

    pub(super) async fn metrics(&self, at: usize) -> String {
        self.request(at, "GET /metrics", "", "").await
    }

    async fn request(&self, at: usize, target: &str, headers: &str, body: &str) -> String {
        let connecting = self.cluster.host((at + 1) % 3).connect(&format!("{}:5001", name(at)));
        let mut connection = connecting.await.expect("the node listens");
        let request = format!(
            "{target} HTTP/1.1\r\nhost: shop\r\nconnection: close\r\n{headers}content-length: {}\r\n\r\n{body}",
            body.len()
        );
        connection.write_all(request.as_bytes()).await.expect("sent");
        let mut response = String::new();
        connection.read_to_string(&mut response).await.expect("a response");
        response
    }
}

/// The value of `series` on a page of metrics.
pub(super) fn value(page: &str, series: &str) -> f64 {
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no {series} in {page}"))
}
