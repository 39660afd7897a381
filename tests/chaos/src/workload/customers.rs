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
use tokio::time::{MissedTickBehavior, interval};

use super::shop::records::Stage;
use super::shop::{Ledgers, Place, Rate, is_cancelled};
use super::{PATIENCE, Violation, Workload};

/// The size of the note of an order.
const NOTE_BYTES: usize = 4096;
/// So the load is even, and a fast machine fills no disk.
const ORDER_INTERVAL: Duration = Duration::from_millis(500);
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
            tasks.spawn(shop(client, Arc::clone(&progress), plan.lie));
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

    /// Completes the orders that have begun, and returns their number.
    pub(super) async fn finish(mut self) -> Result<u32> {
        self.progress.is_closed.store(true, SeqCst);
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        Ok(self.completed())
    }
}

async fn shop(mut client: Client, progress: Arc<Progress>, lie: bool) -> Result<(), Violation> {
    let mut turns = interval(ORDER_INTERVAL);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !progress.is_closed.load(SeqCst) {
        let order = progress.begun.fetch_add(1, SeqCst);
        place_and_rate(&mut client, order).await?;
        progress.completed.fetch_add(1, SeqCst);
        if lie && order == 0 {
            let again = Call::post("/ratings", &Rate { order }).keyed("again");
            send(&mut client, &again, "the second rating").await?;
        }
        match order % 8 {
            // Its steps may be forgotten, and its segment compacted.
            0 => place_and_rate(&mut client, fastrand::u32(..=order / 2)).await?,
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

async fn place_and_rate(client: &mut Client, order: u32) -> Result<(), Violation> {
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
