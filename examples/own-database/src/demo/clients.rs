//! The clients of the demo, one for each replica.
//!
//! A client waits until its order is paid or cancelled before it places the next, so that a slow machine gets no
//! backlog.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_cli::client::{Call, Client};
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// The customer and the product of the orders that each client places in turn. Bob cannot pay, the vases sell out, and
/// `faults.sql` rolls back the orders of the last customer.
const ORDERS: [(&str, &str); 5] =
    [("ann", "cup"), ("bob", "cup"), ("ann", "cup"), ("ann", "vase"), ("rolled-back", "cup")];

/// How long a client waits before it checks its last order, or places the next.
const PAUSE: Duration = Duration::from_millis(100);

/// The running clients.
#[derive(Default)]
pub(super) struct Clients {
    /// Each task returns the results of its calls of [`place`].
    tasks: JoinSet<Vec<Option<i64>>>,
    is_stopping: Arc<AtomicBool>,
}

impl Clients {
    pub(super) fn start(replicas: impl Iterator<Item = SocketAddr>) -> Self {
        let mut clients = Self::default();
        for replica in replicas {
            clients.tasks.spawn(place_orders(replica, clients.is_stopping.clone()));
        }
        clients
    }

    /// Stops the clients, and returns the result of each call of [`place`].
    pub(super) async fn stop(self) -> Vec<Option<i64>> {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.tasks.join_all().await.concat()
    }
}

/// Runs one client until `is_stopping` is set.
async fn place_orders(replica: SocketAddr, is_stopping: Arc<AtomicBool>) -> Vec<Option<i64>> {
    let mut client = Client::new(vec![replica]);
    let mut answers = Vec::new();
    while !is_stopping.load(Ordering::Relaxed) {
        tokio::time::sleep(PAUSE).await;
        if let Some(&Some(last_order)) = answers.last()
            && is_open(&mut client, last_order).await
        {
            continue;
        }
        let (customer, product) = ORDERS[answers.len() % ORDERS.len()];
        answers.push(place(&mut client, customer, product).await);
    }
    answers
}

/// Orders one piece. Returns the id of the order if the shop has acknowledged it.
pub(super) async fn place(client: &mut Client, customer: &str, product: &str) -> Option<i64> {
    let order = json!({ "customer": customer, "product": product, "quantity": 1 });
    let answer = client.send(&Call::post("/orders", &order)).await.ok()?;
    answer.json::<Value>()?["id"].as_i64()
}

/// Returns true if the shop answers that the order is neither paid nor cancelled yet.
async fn is_open(client: &mut Client, order: i64) -> bool {
    let answer = client.send(&Call::get(format!("/orders/{order}"))).await;
    let body = answer.ok().and_then(|answer| answer.json::<Value>());
    body.is_some_and(|body| body["state"] == "placed")
}
