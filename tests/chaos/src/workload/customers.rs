//! The clients of the tills and of the kiosk. They repeat each request until it is answered, and check each answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use anyhow::Result;
use catga_cli::client::{Call, Client};
use catga_crash_test::harness::{self, Gate, Worker, linearizable, violation};
use fastrand::Rng;
use serde_json::Value;
use tokio::time::{MissedTickBehavior, interval};

use super::soak::Load;
use super::soak::kiosk::{Book, Sell, key_of};
use super::tills::records::Stage;
use super::tills::{Ledgers, Place, Rate, is_cancelled};
use super::{PATIENCE, Trial, Workload};
use crate::nodes::Nodes;

/// The size of the note of an order.
const NOTE_BYTES: usize = 4096;
/// So the load is even, and a fast machine fills no disk.
const ORDER_INTERVAL: Duration = Duration::from_millis(500);
/// In a soak, an earlier order is repeated after one order in this many.
const REPEAT_INTERVAL: u32 = 64;
/// After this time a customer leaves a node that is paused.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Customers {
    load: harness::Load<()>,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The orders with lower numbers have begun.
    begun: AtomicU32,
    completed: AtomicU32,
}

impl Customers {
    pub(super) fn start(plan: &Workload, nodes: &[SocketAddr]) -> Self {
        let Workload { trial, lie, .. } = *plan;
        let progress = Arc::<Progress>::default();
        let load = harness::Load::start(nodes, plan.clients, |Worker { client, gate, .. }| {
            let client = client.timeout(REQUEST_TIMEOUT);
            let progress = Arc::clone(&progress);
            async move {
                match trial {
                    Trial::Faults => visit_tills(client, &gate, &progress, lie).await,
                    Trial::Soak(soak) => {
                        visit_kiosk(client, &gate, &progress, soak.load, lie).await
                    }
                }
            }
        });
        Self { load, progress }
    }

    pub(super) fn completed(&self) -> u32 {
        self.progress.completed.load(SeqCst)
    }

    /// Fails if a customer has got a wrong answer, or none.
    pub(super) fn check(&mut self) -> Result<()> {
        self.load.check()
    }

    /// Waits until an order has completed that begins after this call.
    pub(super) async fn wait_for_new_order(&mut self, nodes: &mut Nodes) -> Result<()> {
        let begun = self.progress.begun.load(SeqCst);
        PATIENCE
            .wait_while(async || {
                self.check()?;
                nodes.processes.check_running()?;
                Ok((self.completed() <= begun).then(|| "no new order has completed".to_owned()))
            })
            .await
    }

    /// Completes the orders that have begun, and returns their number.
    pub(super) async fn finish(self) -> Result<u32> {
        self.load.finish().await?;
        Ok(self.progress.completed.load(SeqCst))
    }
}

async fn visit_tills(
    mut client: Client,
    gate: &Gate,
    progress: &Progress,
    lie: bool,
) -> Result<()> {
    let mut turns = interval(ORDER_INTERVAL);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    turns.tick().await;
    while gate.is_open() {
        let order = progress.begun.fetch_add(1, SeqCst);
        place(&mut client, order).await?;
        rate(&mut client, order).await?;
        progress.completed.fetch_add(1, SeqCst);
        if lie && order == 0 {
            let again = Call::post("/ratings", &Rate { order }).keyed("again");
            PATIENCE.send(&mut client, &again).await?;
        }
        match order % 8 {
            // Its steps may be forgotten, and its segment compacted.
            0 => {
                let earlier = fastrand::u32(..=order / 2);
                place(&mut client, earlier).await?;
                rate(&mut client, earlier).await?;
            }
            1 => {
                client.next_server();
                check_ratings(&mut client, progress).await?;
            }
            _ => {}
        }
        turns.tick().await;
    }
    Ok(())
}

async fn visit_kiosk(
    mut client: Client,
    gate: &Gate,
    progress: &Progress,
    load: Load,
    lie: bool,
) -> Result<()> {
    while gate.is_open() {
        let order = progress.begun.fetch_add(1, SeqCst);
        buy(&mut client, load, order).await?;
        progress.completed.fetch_add(1, SeqCst);
        if lie && order == 0 {
            buy(&mut client, load, u32::MAX).await?;
        }
        if order.is_multiple_of(REPEAT_INTERVAL) {
            // Its key must give the same answer, although its events may be forgotten and its segment compacted.
            buy(&mut client, load, fastrand::u32(..=order / 2)).await?;
        }
    }
    Ok(())
}

async fn buy(client: &mut Client, load: Load, order: u32) -> Result<()> {
    let call = match load {
        Load::Orders => Call::post("/sales", &Sell { order }),
        Load::Sagas => Call::post("/bookings", &Book { order }),
    };
    send_order(client, call, order, load.cancels(order)).await
}

async fn place(client: &mut Client, order: u32) -> Result<()> {
    let mut rng = Rng::with_seed(order.into());
    let note = std::iter::repeat_with(|| rng.alphanumeric()).take(NOTE_BYTES).collect();
    let call = Call::post("/orders", &Place { order, note });
    send_order(client, call, order, is_cancelled(order)).await
}

/// Sends `call` with the key of `order`, and checks the answer.
async fn send_order(client: &mut Client, call: Call, order: u32, is_cancelled: bool) -> Result<()> {
    let answer = PATIENCE.send(client, &call.keyed(key_of(order))).await?.answer;
    let is_right = if is_cancelled {
        answer.json::<Value>().is_some_and(|body| body["code"] == "order.cancelled")
    } else {
        answer.json() == Some(order)
    };
    if !is_right {
        return Err(violation(format!("order {order} has the answer {answer:?}")));
    }
    Ok(())
}

async fn rate(client: &mut Client, order: u32) -> Result<()> {
    let rate = Call::post("/ratings", &Rate { order }).keyed(format!("rating-{order}"));
    match PATIENCE.send(client, &rate).await?.answer {
        answer if answer.status.is_success() => Ok(()),
        answer => Err(violation(format!("the rating of order {order} has the answer {answer:?}"))),
    }
}

/// A linearizable read shows each rating that was acknowledged before it.
async fn check_ratings(client: &mut Client, progress: &Progress) -> Result<()> {
    let acknowledged = progress.completed.load(SeqCst);
    let Ledgers { view, table } = ledgers(client).await?;
    for (name, ledger) in [("view", view), ("table", table)] {
        let (shown, node) = (ledger.totals.stages[Stage::Rated as usize].orders, client.server());
        if shown < acknowledged {
            let what = format!("the {name} of {node} shows {shown} of {acknowledged} ratings");
            return Err(violation(what));
        }
    }
    Ok(())
}

pub(super) async fn ledgers(client: &mut Client) -> Result<Ledgers> {
    PATIENCE.read(client, &linearizable(Call::get("/ledgers"))).await
}
