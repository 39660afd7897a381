//! Keyed commands from a client over NATS, beside the same commands over an HTTP route.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use catga::http::Server;
use catga::prelude::*;
use harness::connection::Connection;
use harness::load::{self, Writer};
use harness::server::wait_until;
use harness::{Figures, Measurement, Row, take_turns};
use tokio::sync::Mutex;

use super::callee::{Callee, start_client};
use super::plan::{CLIENTS, Plan};
use crate::edge::requests;
use crate::orders::{self, CreateOrder};

pub(super) const CASE: &str = "call/keyed";

pub(super) fn rows(plan: &Plan<'_>) -> Result<Vec<Row>> {
    let measurements = ["nats", "http"].map(|subject| {
        let round = Box::new(move || plan.runtime.block_on(round(subject, plan.time)));
        Measurement { case: CASE.to_owned(), subject, settings: "", clients: Some(CLIENTS), round }
    });
    take_turns(plan.options, plan.rounds, measurements.into())
}

/// Each round has a new journal.
async fn round(subject: &str, time: Duration) -> Result<Figures> {
    let callee = Callee::start(0).await?;
    let figures = match subject {
        "nats" => over_nats(&callee, time).await,
        _ => over_http(&callee, time).await,
    };
    callee.stop().await;
    figures
}

async fn over_nats(callee: &Callee, time: Duration) -> Result<Figures> {
    let client = start_client(&callee.url()).await?;
    let figures = load::run(&vec![NatsCaller(client.clone()); CLIENTS], time).await;
    client.shutdown().await;
    figures
}

async fn over_http(callee: &Callee, time: Duration) -> Result<Figures> {
    let address = SocketAddr::from(([127, 0, 0, 1], catga_fleet::free_port(1)));
    let server = Server::new(callee.node.clone(), orders::routes()).listen(address);
    let serving = tokio::spawn(server.drain_on(pending()).run());
    let mut callers = Vec::new();
    for _ in 0..CLIENTS {
        let open = wait_until(&[], "the node listens", async || Connection::open(address).await);
        callers.push(HttpCaller(Arc::new(Mutex::new(open.await?))));
    }
    let figures = load::run(&callers, time).await;
    serving.abort();
    figures
}

fn new_key() -> String {
    format!("{:032x}", fastrand::u128(..))
}

#[derive(Clone)]
struct NatsCaller(Node);

impl Writer for NatsCaller {
    async fn write(&mut self) -> Result<()> {
        self.0.send(CreateOrder::sample(7)).key(new_key()).await?;
        Ok(())
    }
}

/// Its clones share one connection, which so stays open after the warm-up.
#[derive(Clone)]
struct HttpCaller(Arc<Mutex<Connection>>);

impl Writer for HttpCaller {
    async fn write(&mut self) -> Result<()> {
        let request = requests::post("/orders", &CreateOrder::sample(7), Some(&new_key()));
        self.0.lock().await.call(&request).await.map(drop)
    }
}
