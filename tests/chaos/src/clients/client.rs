use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use catga_check::{Action, Level, Operation, Outcome, Recorder};
use catga_cli::client::Client as Connection;
use catga_crash_test::harness::Gate;
use catga_vocabulary::Position;
use fastrand::Rng;

use super::shared_orders::{SharedOrder, SharedOrders};
use crate::requests::{request_for, send_recorded};

/// When a client retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetryPolicy {
    /// Retries unanswered requests under the same key at the next node, a few times.
    Unanswered,
    Never,
    /// Also repeats answered requests at any node, and sometimes reuses a key with another payload,
    /// which must be rejected.
    Always,
}

/// A client that sends one request at a time.
pub(super) struct Client {
    number: usize,
    policy: RetryPolicy,
    nodes: Vec<Connection>,
    orders: Arc<SharedOrders>,
    recorder: Arc<Recorder>,
    rng: Rng,
    keys: u64,
    /// Newest position that this client has seen.
    seen: Option<Position>,
    /// Requests with keys, for retries. Some are old, because a deduplication table may lose
    /// entries late, for example through a snapshot.
    sent: Vec<Request>,
}

/// A request with its attempts.
#[derive(Clone, Debug)]
struct Request {
    order: String,
    action: Action,
    key: Option<String>,
    attempts: u32,
    /// Whether the request was answered; if so, retries have no effect.
    answered: bool,
    /// Whether the payload differs from the first attempt.
    is_changed: bool,
}

impl Request {
    fn new(order: String, action: Action, key: Option<String>) -> Self {
        Self { order, action, key, attempts: 0, answered: false, is_changed: false }
    }

    /// Changes the payload under the same key.
    fn change(&mut self) {
        match &mut self.action {
            Action::Create { quantity, .. } => *quantity += 1,
            Action::Cancel { reason, .. } => reason.push_str("-or-not"),
            Action::Get { .. } | Action::List { .. } => {}
        }
        self.is_changed = true;
    }
}

/// Maximum number of attempts.
const ATTEMPTS: u32 = 6;
/// Maximum number of requests that are stored for retries.
const REMEMBERED: usize = 24;
/// Longer than the service's own time limit of 10 s.
const TIMEOUT: Duration = Duration::from_secs(12);

impl Client {
    pub(super) fn new(
        number: usize,
        nodes: &[SocketAddr],
        orders: Arc<SharedOrders>,
        recorder: Arc<Recorder>,
        rng: Rng,
    ) -> Self {
        let policy = match number % 4 {
            0 | 1 => RetryPolicy::Unanswered,
            2 => RetryPolicy::Never,
            _ => RetryPolicy::Always,
        };
        let nodes = nodes.iter().map(|node| Connection::new(vec![*node])).collect();
        let sent = Vec::new();
        Self { number, policy, nodes, orders, recorder, rng, keys: 0, seen: None, sent }
    }

    /// Sends requests until it is stopped.
    ///
    /// # Errors
    /// If the history cannot be written.
    pub(super) async fn work(mut self, gate: Arc<Gate>) -> Result<()> {
        while gate.is_open() {
            if let Some(request) = self.next_request() {
                self.execute(request, &gate).await?;
            }
            // Throttles the client, so that the history stays small enough to check.
            tokio::time::sleep(Duration::from_millis(self.rng.u64(2..40))).await;
        }
        Ok(())
    }

    fn next_request(&mut self) -> Option<Request> {
        let choice = self.rng.u8(..100);
        let repeats = if self.policy == RetryPolicy::Always { 20 } else { 3 };
        if choice < repeats && !self.sent.is_empty() {
            let mut again = self.sent.get(self.rng.usize(..self.sent.len())).cloned()?;
            if self.policy == RetryPolicy::Always && again.answered && self.rng.u8(..6) == 0 {
                again.change();
            }
            return Some(again);
        }
        let entry = self.orders.draw(&mut self.rng)?;
        let Some(id) = entry.id.clone() else {
            // All clients create the order under the same key, so there is one order.
            let key = Some(format!("create {}", entry.product).replace(' ', "-"));
            return Some(self.create(&entry, entry.product.clone(), key));
        };
        match self.rng.u8(..100) {
            0..14 => {
                self.keys += 1;
                let reason = format!("cancel-{}-{}-{}", entry.product, self.number, self.keys);
                let key =
                    (self.policy != RetryPolicy::Never || self.rng.bool()).then(|| reason.clone());
                let action = Action::Cancel { id, reason };
                Some(Request::new(entry.product, action, key))
            }
            14..26 => {
                self.keys += 1;
                let product = format!("{}-own-{}-{}", entry.product, self.number, self.keys);
                let key = (self.policy != RetryPolicy::Never).then(|| format!("create-{product}"));
                Some(self.create(&entry, product, key))
            }
            _ => {
                let (level, token) = match self.rng.u8(..3) {
                    0 => (Level::Local, None),
                    1 => (Level::Linearizable, None),
                    // Uses its own session token or another client's, whichever is newer.
                    _ => (Level::Session, self.seen.max(entry.seen)),
                };
                let action = Action::Get { id, level, token };
                Some(Request::new(entry.product, action, None))
            }
        }
    }

    fn create(&self, entry: &SharedOrder, order: String, key: Option<String>) -> Request {
        let (customer, quantity) = (entry.customer.clone(), entry.quantity);
        Request::new(order, Action::Create { customer, quantity }, key)
    }

    /// Sends a request, with retries according to the policy.
    async fn execute(&mut self, mut request: Request, gate: &Gate) -> Result<()> {
        let mut node = self.rng.usize(..self.nodes.len());
        let once = self.policy == RetryPolicy::Never || request.key.is_none() || request.is_changed;
        let most = if once { 1 } else { ATTEMPTS };
        for _ in 0..most {
            request.attempts += 1;
            let operation = self.ask(&request, node).await?;
            if operation.is_answered() {
                request.answered = true;
                break;
            }
            if !gate.is_open() {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(self.rng.u64(2..100))).await;
            node = (node + 1) % self.nodes.len();
        }
        if request.key.is_some() && !request.is_changed {
            if self.sent.len() == REMEMBERED {
                self.sent.swap_remove(self.rng.usize(..REMEMBERED));
            }
            self.sent.push(request);
        }
        Ok(())
    }

    /// Sends one attempt to a node.
    async fn ask(&mut self, request: &Request, node: usize) -> Result<Operation> {
        let operation = Operation {
            number: 0,
            client: u32::try_from(self.number).unwrap_or(u32::MAX),
            node: u32::try_from(node).unwrap_or(u32::MAX),
            invoked: 0,
            returned: 0,
            order: request.order.clone(),
            action: request.action.clone(),
            key: request.key.clone(),
            attempt: request.attempts,
            outcome: Outcome::Unknown,
            position: None,
            visible: true,
        };
        let mut call = request_for(&request.order, &request.action);
        if let Some(key) = &request.key {
            call = call.keyed(key);
        }
        // Some requests have a short client timeout or a short deadline.
        let timeout = match self.rng.u8(..8) {
            0 => Duration::from_millis(self.rng.u64(20..600)),
            _ => TIMEOUT,
        };
        if self.rng.u8(..8) == 0 {
            call = call.header("prefer", format!("wait={}", self.rng.u8(1..4)));
        }
        let (operation, answer) =
            send_recorded(&self.recorder, &mut self.nodes[node], operation, &call, timeout).await?;
        if let (Some(shown), Ok(answer)) = (operation.shown(), &answer) {
            debug_assert!(answer.status.is_success());
            self.orders.update(&request.order, &shown.order_id, operation.position);
        }
        self.seen = self.seen.max(operation.position);
        Ok(operation)
    }
}
