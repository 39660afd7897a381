//! A team rehearses a restore beside production, with the same program and the same NATS. Nobody resumes the copy. It
//! must take no message from production's queue, and publish none of its own.
//!
//! No example has a broker's queue, so the nodes run in this process.

use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result};
use async_nats::jetstream::{self, consumer, stream};
use catga::bridges::{Inbox, JetStream, Outbox};
use catga::prelude::*;
use catga_servers::Nats;
use serde_json::json;

use super::tool::Tool;
use super::{DATA, DrillReport, PATIENCE};

/// The number of orders before the backup, and beside the copy.
const ORDERS: u64 = 60;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.book")]
struct Book {
    order: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.booked", stream = Order, key = order)]
struct Booked {
    order: u64,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn booked(&mut self, _event: &Booked) {}
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Bookings(Vec<u64>);

#[projection(name = "bookings", version = 1)]
impl Bookings {
    fn booked(&mut self, event: &Booked) {
        self.0.push(event.order);
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "order.list", reply = Vec<u64>)]
struct List {}

struct Shop {
    bookings: View<Bookings>,
}

#[service]
impl Shop {
    async fn book(&self, cmd: Book, tx: &mut Tx) -> Answer<()> {
        tx.append(Booked { order: cmd.order });
        Ok(())
    }

    async fn list(&self, _query: List) -> Answer<Vec<u64>> {
        Ok(self.bookings.read(|bookings| bookings.0.clone())?)
    }
}

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    let nats = Nats::start("")?;
    let broker = jetstream::new(async_nats::connect(nats.url()).await?);
    let worker =
        consumer::pull::Config { durable_name: Some("shop".to_owned()), ..Default::default() };
    create_stream(&broker, "orders").await?.create_consumer(worker).await?;
    let mut published = create_stream(&broker, "booked").await?;

    let production = start(&nats, &dir.join(DATA).join("production")).await?;
    place(&broker, 0..ORDERS).await?;
    PATIENCE
        .until("production has booked the first orders", async || {
            Ok((booked(&production).await?.len() as u64 == ORDERS).then_some(()))
        })
        .await?;
    production.backup(dir.join("backups")).await?;

    let trial = format!("{DATA}/trial");
    let operator = Tool::new(program, dir, Vec::new());
    operator.run(&["restore", "backups", "--into", &trial, "--name", "shop"]).await?;
    let copy = start(&nats, &dir.join(trial)).await?;
    copy.send(Book { order: u64::MAX }).await.context("book an order in the copy")?;

    place(&broker, ORDERS..2 * ORDERS).await?;
    PATIENCE
        .until("all orders are published", async || {
            Ok((published.info().await?.state.messages >= 2 * ORDERS).then_some(()))
        })
        .await?;
    let in_copy = booked(&copy).await?;
    let in_production = booked(&production).await?;
    copy.shutdown().await;
    production.shutdown().await;

    let orders_that = |is_wrong: &dyn Fn(u64) -> bool| -> Vec<String> {
        (0..2 * ORDERS)
            .filter(|order| is_wrong(*order))
            .map(|order| format!("order {order}"))
            .collect()
    };
    let times_booked = |order: u64| in_production.iter().filter(|booked| **booked == order).count();
    let messages = published.info().await?.state.messages;
    let surplus: Vec<_> =
        (2 * ORDERS..messages).map(|number| format!("message {number}")).collect();

    let mut report = DrillReport::default();
    report.count("kept", in_production.len());
    report.forbid("lost", &orders_that(&|order| times_booked(order) == 0));
    report.forbid("doubled", &orders_that(&|order| times_booked(order) > 1));
    report.forbid(
        "taken by the copy",
        &orders_that(&|order| order >= ORDERS && in_copy.contains(&order)),
    );
    report.forbid("published by the copy", &surplus);
    Ok(report)
}

async fn create_stream(broker: &jetstream::Context, name: &str) -> Result<stream::Stream> {
    let subjects = vec![format!("{name}.>")];
    let config = stream::Config { name: name.to_owned(), subjects, ..Default::default() };
    Ok(broker.create_stream(config).await?)
}

async fn start(nats: &Nats, dir: &Path) -> Result<Node> {
    let broker = JetStream::new(nats.url());
    let builder = Catga::builder()
        .name("shop")
        .service(|needs| Shop { bookings: needs.projection() })
        .take(Inbox::new("orders", broker.consumer("orders", "shop")).command::<Book>())
        .publish(Outbox::new("booked", broker.subject("booked")).event::<Booked>());
    Ok(Box::pin(builder.data_dir(dir).start()).await?)
}

async fn place(broker: &jetstream::Context, orders: Range<u64>) -> Result<()> {
    for order in orders {
        broker.publish("orders.new", json!({ "order": order }).to_string().into()).await?.await?;
    }
    Ok(())
}

async fn booked(node: &Node) -> Result<Vec<u64>> {
    node.ask(List {}).await.context("list the orders")
}
