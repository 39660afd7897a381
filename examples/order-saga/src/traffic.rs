//! Simulates customers, so that the dashboard has something to show: a few orders a second, with every outcome.
//!
//! It also makes the stuck sagas of `--stuck`, and the paused saga of `--paused`. [`case`] has the kinds of orders, and
//! the requests of each kind.

mod case;

use std::fs;
use std::io::{Write, stdout};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use catga::host::Backoff;
use catga_cli::client::{Call, Client};
use clap::value_parser;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::time::sleep;

use self::case::{ARTICLES, Article, Case, STOPPED_CARD};
use crate::bank::StopRefunds;
use crate::processes::Processes;
use crate::warehouse::Deliver;

/// How long a request is repeated. That is long enough for a killed process to restart.
const TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// The orders that the example places itself.
#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(crate) struct Options {
    /// Place a few orders a second, with every outcome
    #[arg(long, conflicts_with_all = ["demo", "role"])]
    traffic: bool,
    /// Make this many sagas stuck, because the bank has stopped the refunds to their card
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "1")]
    #[arg(conflicts_with_all = ["demo", "role"], value_parser = value_parser!(u16).range(1..=10_000))]
    stuck: Option<u16>,
    /// Let a bug of the basket's function pause a saga
    #[arg(long, conflicts_with_all = ["demo", "role"])]
    paused: bool,
}

/// Places the orders that the [`Options`] ask for.
pub(crate) struct Traffic {
    options: Options,
    /// The addresses of the shop's nodes.
    nodes: Vec<SocketAddr>,
    shop: Client,
    bank: Client,
    warehouse: Client,
    /// The file with the number of the last order, so that the next start continues after it.
    last_order_file: PathBuf,
    last_order: u64,
}

impl Traffic {
    pub(crate) fn new(options: Options, processes: &Processes, dir: &Path) -> Self {
        let last_order_file = dir.join("last-order");
        let last_order =
            fs::read_to_string(&last_order_file).ok().and_then(|text| text.parse().ok());
        Self {
            options,
            nodes: processes.shop.addresses(),
            shop: Client::new(processes.shop.addresses()),
            bank: Client::new(vec![processes.bank.address()]),
            warehouse: Client::new(vec![processes.warehouse.address()]),
            last_order_file,
            last_order: last_order.unwrap_or(1000),
        }
    }

    /// Places the orders. It returns only with an error.
    pub(crate) async fn run(mut self) -> Result<()> {
        let Options { traffic, stuck, paused } = self.options;
        if traffic || stuck.is_some() || paused {
            self.place_first_orders().await.context("cannot place the first orders")?;
        }
        if !traffic {
            // Returning would stop all processes.
            return std::future::pending().await;
        }
        loop {
            sleep(Duration::from_millis(fastrand::u64(100..700))).await;
            if let Err(error) = self.order(Case::random()).await {
                writeln!(stdout(), "Order {} has no answer: {error}", self.last_order)?;
            }
        }
    }

    /// Fills the warehouse. Then it places what the options ask for: an order of each case, a paused saga, and stuck
    /// sagas.
    async fn place_first_orders(&mut self) -> Result<()> {
        for Article { sku, .. } in ARTICLES {
            let delivery =
                Call::post("/deliveries", &Deliver { sku: sku.into(), pieces: 10_000_000 });
            send(&mut self.warehouse, delivery.keyed(format!("{sku}-{}", self.last_order))).await?;
        }
        writeln!(stdout())?;

        if self.options.traffic {
            for case in Case::OPENING {
                self.order(case).await?;
            }
        }
        if self.options.paused {
            let order = self.order(Case::Paused).await?;
            writeln!(stdout(), "Order {order} is paused: its basket has an article twice.")?;
        }
        if let Some(count) = self.options.stuck {
            self.make_stuck(count).await?;
        }
        Ok(writeln!(stdout(), "The first orders are placed.")?)
    }

    /// Stops the refunds to one card, and places `count` orders with that card for an article that is out of stock. The
    /// bank rejects their refunds, so their sagas are stuck.
    async fn make_stuck(&mut self, count: u16) -> Result<()> {
        let stop = StopRefunds { card: STOPPED_CARD.into(), stopped: true };
        let key = format!("stop-{}", self.last_order);
        send(&mut self.bank, Call::post("/refund-stops", &stop).keyed(key)).await?;

        let orders = self.next_orders(count)?;
        let nodes = &self.nodes;
        let place = async |order| Case::Stuck.place(&mut Client::new(nodes.clone()), order).await;
        stream::iter(orders).map(place).buffered(16).try_collect::<()>().await?;

        let bank = self.bank.server();
        Ok(writeln!(
            stdout(),
            "Stuck sagas: {count}, since the bank has stopped refunds to {STOPPED_CARD}. Remove the cause, \
             and retry them:\n\n  curl {bank}/refund-stops -H 'Content-Type: application/json' \
             -d '{{\"card\": \"{STOPPED_CARD}\", \"stopped\": false}}'\n"
        )?)
    }

    /// Places the next order at the next node, and returns its number.
    async fn order(&mut self, case: Case) -> Result<u64> {
        let order = *self.next_orders(1)?.start();
        self.shop.next_server();
        case.place(&mut self.shop, order).await?;
        Ok(order)
    }

    /// Returns the numbers for `count` new orders, and writes the last one to the file.
    fn next_orders(&mut self, count: u16) -> Result<RangeInclusive<u64>> {
        let first = self.last_order + 1;
        self.last_order += u64::from(count);
        fs::write(&self.last_order_file, self.last_order.to_string())?;
        Ok(first..=self.last_order)
    }
}

/// Repeats `call` until it has a reply or a rejection.
async fn send(client: &mut Client, call: Call) -> Result<()> {
    Ok(client.send_until_answered(&call, TIMEOUT, BACKOFF).await.map(drop)?)
}
