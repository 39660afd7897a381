use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use harness::connection::Connection;
use parking_lot::Mutex;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

use super::ledger::Ledger;
use crate::edge::requests;
use crate::orders::{CreateOrder, Order};

/// Shared by all clients.
pub(super) type SharedLedger = Arc<Mutex<Ledger>>;

/// Orders over HTTP and retries at the next server until it succeeds.
pub(super) struct Client {
    servers: Vec<SocketAddr>,
    /// Index of the current server.
    at: usize,
    connection: Option<Connection>,
    /// Customer, unique per client.
    customer: String,
    /// Number of orders.
    made: u64,
    ledger: SharedLedger,
}

/// Timeout of a request. It outlasts the election after a SIGSTOP, or a client would move on to the suspended node.
const PATIENCE: Duration = Duration::from_secs(2);
/// Pause before a retry.
const BREATH: Duration = Duration::from_millis(1);

/// Why an attempt must be retried.
enum RetryReason {
    TurnedAway,
    Broken,
    /// Error status.
    Refused(String),
}

impl Client {
    /// Creates a client that starts with server `first`.
    pub(super) fn new(
        servers: Vec<SocketAddr>,
        first: usize,
        customer: String,
        ledger: SharedLedger,
    ) -> Self {
        Self { servers, at: first, connection: None, customer, made: 0, ledger }
    }

    /// Creates an order and records it when it is acknowledged.
    pub(super) async fn order(&mut self) {
        self.made += 1;
        let key = format!("{}-{}", self.customer, self.made);
        let command =
            CreateOrder { customer_id: self.customer.clone(), ..CreateOrder::sample(self.made) };
        let request = requests::post("/orders", &command, Some(&key));
        let sent = Instant::now();
        loop {
            let answer = timeout(PATIENCE, self.attempt(&request)).await;
            if self.note(answer, sent) {
                return;
            }
            self.go_to(self.at + 1);
            sleep(BREATH).await;
        }
    }

    /// Records the outcome of an attempt. Returns true if the order is acknowledged.
    fn note(&self, answer: Result<Result<Order, RetryReason>, Elapsed>, sent: Instant) -> bool {
        let mut ledger = self.ledger.lock();
        match answer {
            Ok(Ok(order)) => {
                ledger.acknowledge(&self.customer, sent, order.order_id);
                return true;
            }
            Ok(Err(RetryReason::TurnedAway)) => ledger.failures.turned_away += 1,
            Ok(Err(RetryReason::Broken)) => ledger.failures.broken += 1,
            Ok(Err(RetryReason::Refused(status))) => {
                *ledger.failures.refused.entry(status).or_default() += 1;
            }
            Err(_) => ledger.failures.late += 1,
        }
        false
    }

    /// Switches to another server.
    pub(super) fn go_to(&mut self, server: usize) {
        let server = server % self.servers.len();
        if server != self.at {
            self.connection = None;
        }
        self.at = server;
    }

    async fn attempt(&mut self, request: &[u8]) -> Result<Order, RetryReason> {
        let kept = self.connection.take().filter(Connection::is_open);
        let mut connection = match kept {
            Some(connection) => connection,
            None => {
                let opened = Connection::open(self.servers[self.at]).await;
                opened.map_err(|_| RetryReason::TurnedAway)?
            }
        };
        let answer = connection.exchange(request).await.map_err(|_| RetryReason::Broken)?;
        if !answer.is_success() {
            return Err(RetryReason::Refused(answer.status().to_owned()));
        }
        let closes = answer.header("connection").is_some_and(|what| what == "close");
        let order = serde_json::from_slice(answer.body).map_err(|_| RetryReason::Broken)?;
        self.connection = (!closes).then_some(connection);
        Ok(order)
    }
}
