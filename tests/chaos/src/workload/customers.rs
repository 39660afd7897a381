//! The clients of the shop. They repeat each request until it is answered, and check each answer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use anyhow::Result;
use catga::host::Backoff;
use catga_cli::client::{Answer, Call, Client};
use fastrand::Rng;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::nodes::Nodes;
use super::shop::records::Stage;
use super::shop::{Ledgers, Place, Rate, is_cancelled};
use super::{PATIENCE, Trial, Violation, Workload, wait_until};

/// The size of the note of an order.
const NOTE_BYTES: usize = 4096;
/// So the load is even, and a fast machine fills no disk.
const ORDER_INTERVAL: Duration = Duration::from_millis(500);
/// The same for all customers of a soak together.
pub(super) const SOAK_INTERVAL: Duration = Duration::from_micros(1_000_000 / 32);
/// After this time a customer leaves a node that is paused.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Customers {
    tasks: JoinSet<Result<(), Violation>>,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The orders with lower numbers have begun.
    begun: AtomicU32,
    completed: AtomicU32,
    is_closed: AtomicBool,
}

impl Customers {
    pub(super) fn start(plan: &Workload, nodes: &[SocketAddr]) -> Self {
        let (mut tasks, progress) = (JoinSet::new(), Arc::<Progress>::default());
        for number in 0..plan.clients {
            let mut nodes = nodes.to_vec();
            let first = number % nodes.len();
            nodes.rotate_left(first);
            let client = Client::new(nodes).timeout(REQUEST_TIMEOUT);
            let turns = turns(plan, number);
            tasks.spawn(shop(client, turns, Arc::clone(&progress), plan.trial, plan.lie));
        }
        Self { tasks, progress }
    }

    pub(super) fn completed(&self) -> u32 {
        self.progress.completed.load(SeqCst)
    }

    /// Fails if a customer has got a wrong answer, or none.
    pub(super) fn check(&mut self) -> Result<()> {
        self.tasks.try_join_next().map_or(Ok(()), |ended| Ok(ended??))
    }

    /// Waits until an order has completed that begins after this call.
    pub(super) async fn wait_for_new_order(&mut self, nodes: &mut Nodes) -> Result<()> {
        let begun = self.progress.begun.load(SeqCst);
        wait_until(async || {
            self.check()?;
            nodes.processes.check_running()?;
            Ok((self.completed() <= begun).then(|| "no new order has completed".to_owned()))
        })
        .await
    }

    /// Completes the orders that have begun, and returns their number.
    pub(super) async fn finish(mut self) -> Result<u32> {
        self.progress.is_closed.store(true, SeqCst);
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        Ok(self.completed())
    }
}

/// The times at which the customer `number` may order.
fn turns(plan: &Workload, number: usize) -> Interval {
    let (first, period) = match plan.trial {
        Trial::Faults => (Duration::ZERO, ORDER_INTERVAL),
        Trial::Soak { .. } => (SOAK_INTERVAL * number as u32, SOAK_INTERVAL * plan.clients as u32),
    };
    let mut turns = interval_at(Instant::now() + first, period);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    turns
}

async fn shop(
    mut client: Client,
    mut turns: Interval,
    progress: Arc<Progress>,
    trial: Trial,
    lie: bool,
) -> Result<(), Violation> {
    turns.tick().await;
    while !progress.is_closed.load(SeqCst) {
        let order = progress.begun.fetch_add(1, SeqCst);
        place(&mut client, order).await?;
        rate(&mut client, order).await?;
        progress.completed.fetch_add(1, SeqCst);
        if lie && order == 0 {
            let again = Call::post("/ratings", &Rate { order }).keyed("again");
            send(&mut client, &again, "the second rating").await?;
        }
        match order % 8 {
            // Its steps may be forgotten, and its segment compacted.
            0 => {
                let earlier = fastrand::u32(..=order / 2);
                place(&mut client, earlier).await?;
                // In a soak the keys of ratings expire. That of a saga never does.
                if trial == Trial::Faults {
                    rate(&mut client, earlier).await?;
                }
            }
            1 => {
                client.next_server();
                check_ratings(&mut client, &progress).await?;
            }
            _ => {}
        }
        turns.tick().await;
    }
    Ok(())
}

async fn place(client: &mut Client, order: u32) -> Result<(), Violation> {
    let mut rng = Rng::with_seed(order.into());
    let note = std::iter::repeat_with(|| rng.alphanumeric()).take(NOTE_BYTES).collect();
    let place = Call::post("/orders", &Place { order, note }).keyed(format!("order-{order}"));
    let answer = send(client, &place, &format!("order {order}")).await?;
    let is_right = match is_cancelled(order) {
        true => answer.json::<Value>().is_some_and(|body| body["code"] == "order.cancelled"),
        false => answer.json() == Some(order),
    };
    if !is_right {
        return Err(Violation(format!("order {order} has the answer {answer:?}")));
    }
    Ok(())
}

async fn rate(client: &mut Client, order: u32) -> Result<(), Violation> {
    let rate = Call::post("/ratings", &Rate { order }).keyed(format!("rating-{order}"));
    match send(client, &rate, &format!("the rating of order {order}")).await? {
        answer if answer.status.is_success() => Ok(()),
        answer => Err(Violation(format!("the rating of order {order} has the answer {answer:?}"))),
    }
}

/// A linearizable read shows each rating that was acknowledged before it.
async fn check_ratings(client: &mut Client, progress: &Progress) -> Result<(), Violation> {
    let acknowledged = progress.completed.load(SeqCst);
    let Ledgers { view, table } = ledgers(client).await?;
    for (name, ledger) in [("view", view), ("table", table)] {
        let (shown, node) = (ledger.totals.stages[Stage::Rated as usize].orders, client.server());
        if shown < acknowledged {
            let what = format!("the {name} of {node} shows {shown} of {acknowledged} ratings");
            return Err(Violation(what));
        }
    }
    Ok(())
}

pub(super) async fn ledgers(client: &mut Client) -> Result<Ledgers, Violation> {
    read(client, &Call::get("/ledgers").header("catga-read", "linearizable")).await
}

/// Returns the reply to a call that must succeed.
pub(super) async fn read<T: DeserializeOwned>(
    client: &mut Client,
    call: &Call,
) -> Result<T, Violation> {
    let answer = send(client, call, &format!("{call:?}")).await?;
    let reply = answer.json().filter(|_| answer.status.is_success());
    reply.ok_or_else(|| Violation(format!("{call:?} has the answer {answer:?}")))
}

async fn send(client: &mut Client, call: &Call, what: &str) -> Result<Answer, Violation> {
    let backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
    let answered = client.send_until_answered(call, PATIENCE, backoff).await;
    answered.map(|it| it.answer).map_err(|error| Violation(format!("{what}: {error}")))
}
