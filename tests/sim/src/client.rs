use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use catga::errors::Outcome;
use catga::messages::Replied;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::Host;
use fastrand::Rng;
use order_cluster::messages::{CancelOrder, CreateOrder};
use order_cluster::order::{Order, OrderError};

use crate::invariants::{
    check_one_cancellation, check_own_reply, check_read, check_same_answer, missing_order,
};
use crate::oracle::{Oracle, OrderState};
use crate::order_service::OrderRead;
use crate::tuning::Tuning;
use crate::{Invariant, Violation};

/// A node as clients call it.
pub(crate) trait Endpoint: Sync {
    /// Runs `ask` on the node. Returns `None` if the node does not answer.
    fn call<T, F>(
        &self,
        ask: impl FnOnce(Node) -> F + Send,
    ) -> impl Future<Output = Option<T>> + Send
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static;

    /// Index of the node. Local reads are monotonic per node.
    fn node_index(&self) -> usize;
}

/// The node of a single-node run.
pub(crate) struct LocalEndpoint<'a>(pub(crate) &'a Node);

impl Endpoint for LocalEndpoint<'_> {
    fn call<T, F>(
        &self,
        ask: impl FnOnce(Node) -> F + Send,
    ) -> impl Future<Output = Option<T>> + Send
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let asked = ask(self.0.clone());
        async move { Some(asked.await) }
    }

    fn node_index(&self) -> usize {
        0
    }
}

/// A client that creates, cancels and reads orders and retries until it gets an answer.
///
/// It outlives crashes of the node, and so do its commands with unknown outcome.
#[derive(Debug)]
pub(crate) struct Client {
    name: String,
    oracle: Arc<Oracle>,
    rng: Rng,
    placed: u64,
    cancels: u64,
    /// Unanswered commands, with the number of attempts.
    pending: VecDeque<(Action, u32)>,
    /// Products of acknowledged orders.
    known: Vec<String>,
    /// False if idempotency keys expire soon, because a retry could then create a second order.
    retries: bool,
}

#[derive(Clone, Debug)]
enum Action {
    Create(String),
    /// Each request has its own key: only one of them may cancel the order.
    Cancel {
        product: String,
        key: String,
    },
}

impl Client {
    pub(crate) fn new(number: u64, tuning: &Tuning, oracle: Arc<Oracle>, seed: u64) -> Self {
        Self {
            name: format!("c{number}"),
            oracle,
            rng: Rng::with_seed(seed),
            placed: 0,
            cancels: 0,
            pending: VecDeque::new(),
            known: Vec::new(),
            retries: tuning.key_retention.is_none(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Sends requests until the node stops, the run ends or an invariant is violated.
    pub(crate) async fn work(&mut self, node: &Node, host: &dyn Host) {
        while self.oracle.verdict().is_ok() && !self.oracle.clients_stopped() && node.is_running() {
            if let Err(violation) = self.step(&LocalEndpoint(node)).await {
                return self.oracle.report_violation(violation);
            }
            self.pause(host).await;
        }
    }

    pub(crate) async fn pause(&mut self, host: &dyn Host) {
        if self.rng.u8(..) < 40 {
            host.sleep(Duration::from_millis(self.rng.u64(1..20))).await;
        }
    }

    /// Retries all unanswered commands, and fails if they stay unanswered.
    pub(crate) async fn settle(
        &mut self,
        node: &impl Endpoint,
        host: &dyn Host,
    ) -> Result<(), Violation> {
        self.oracle.known.lock().coverage.evaluated.count(Invariant::Liveness);
        // At least 5 s: a node that started on a full disk asks for its session only once a second.
        for _ in 0..1_000 {
            let Some((action, attempts)) = self.next_pending() else { return Ok(()) };
            self.send(node, action, attempts).await?;
            host.sleep(Duration::from_millis(5)).await;
        }
        let what = format!("{} got no answer to {:?}", self.name, self.pending);
        Err(Invariant::Liveness.broken(what))
    }

    /// Creates an order or retries an unanswered command. Returns true once nothing is unanswered.
    pub(crate) async fn create_order(&mut self, node: &impl Endpoint) -> Result<bool, Violation> {
        let (action, attempts) = self.next_pending().unwrap_or_else(|| {
            self.placed += 1;
            (Action::Create(format!("{}-{}", self.name, self.placed)), 0)
        });
        self.send(node, action, attempts).await?;
        Ok(self.pending.is_empty())
    }

    /// Sends one request.
    pub(crate) async fn step(&mut self, node: &impl Endpoint) -> Result<(), Violation> {
        if let Some((action, attempts)) = self.next_pending() {
            return self.send(node, action, attempts).await;
        }
        let known = self.rng.usize(0..self.known.len().max(1));
        match (self.rng.u8(0..10), self.known.get(known).cloned()) {
            (0, Some(product)) => {
                // Often another client's order, so that clients compete to cancel it.
                let product = match self.rng.bool() {
                    true => self.oracle.random_order(&mut self.rng).unwrap_or(product),
                    false => product,
                };
                self.cancels += 1;
                let key = format!("cancel {product} {} {}", self.name, self.cancels);
                self.send(node, Action::Cancel { product, key }, 0).await
            }
            (1, Some(product)) if self.retries => self.repeat(node, product).await,
            (2..=4, Some(product)) => {
                let product = match self.rng.bool() {
                    true => self.oracle.random_order(&mut self.rng).unwrap_or(product),
                    false => product,
                };
                self.read(node, &product).await
            }
            _ => {
                self.placed += 1;
                let product = format!("{}-{}", self.name, self.placed);
                self.send(node, Action::Create(product), 0).await
            }
        }
    }

    fn next_pending(&mut self) -> Option<(Action, u32)> {
        if !self.retries {
            self.pending.clear();
        }
        self.pending.pop_front()
    }

    /// Sends a command and checks the answer.
    async fn send(
        &mut self,
        node: &impl Endpoint,
        action: Action,
        attempts: u32,
    ) -> Result<(), Violation> {
        {
            // Recorded before the command is sent, because it may take effect from then on.
            let mut known = self.oracle.known.lock();
            match &action {
                Action::Create(product) => {
                    let customer = self.name.clone();
                    known
                        .orders
                        .entry(product.clone())
                        .or_insert_with(|| OrderState { customer, ..OrderState::default() });
                }
                Action::Cancel { product, key } => {
                    let order = known.orders.entry(product.clone()).or_default();
                    order.cancels.entry(key.clone()).or_default();
                }
            }
        }
        // Pending until it is answered, even if a crash ends this task first.
        self.pending.push_back((action.clone(), attempts + 1));
        self.oracle.known.lock().coverage.unanswered += 1;
        let deadline = Duration::from_millis(self.rng.u64(300..5_000));
        let answer = match &action {
            Action::Create(product) => self.create(node, product, deadline).await,
            Action::Cancel { product, key } => self.cancel(node, product, key, deadline).await,
        };
        let Some(replied) = answer else { return Ok(()) };
        self.oracle.known.lock().coverage.unanswered -= 1;
        self.answered(&action, replied, attempts, node.node_index())
    }

    async fn create(
        &self,
        node: &impl Endpoint,
        product: &str,
        deadline: Duration,
    ) -> Option<Replied<Order, OrderError>> {
        let command = CreateOrder {
            product_id: product.to_owned(),
            quantity: 1 + product.len() as u32,
            customer_id: self.name.clone(),
        };
        let key = format!("create {product}");
        node.call(async move |node: Node| {
            node.send(command).key(key).deadline(deadline).reported().await
        })
        .await
    }

    async fn cancel(
        &self,
        node: &impl Endpoint,
        product: &str,
        key: &str,
        deadline: Duration,
    ) -> Option<Replied<Order, OrderError>> {
        let (order_id, seen) = {
            let known = self.oracle.known.lock();
            let order = known.orders.get(product)?;
            (order.created.as_ref()?.order_id, order.seen)
        };
        let command = CancelOrder { order_id, reason: "changed my mind".to_owned() };
        let key = key.to_owned();
        node.call(async move |node: Node| {
            let sending = node.send(command).key(key).deadline(deadline);
            let sending = match seen {
                // The client may have got the order's id from another node.
                Some(seen) => sending.after(seen),
                None => sending,
            };
            sending.reported().await
        })
        .await
    }

    fn answered(
        &mut self,
        action: &Action,
        replied: Replied<Order, OrderError>,
        attempts: u32,
        node_index: usize,
    ) -> Result<(), Violation> {
        let mut known = self.oracle.known.lock();
        let (position, visible) = match replied.report {
            Some(report) => (report.position, report.visible),
            None => (None, false),
        };
        let answer = match (replied.answer, action) {
            (Err(Failure::Fault(fault)), _) => {
                match fault.outcome() {
                    Outcome::NotExecuted => known.coverage.not_executed += 1,
                    Outcome::Unknown => known.coverage.unknown += 1,
                }
                // The command stays pending.
                return Ok(());
            }
            (Ok(order), _) => Ok(order),
            (Err(Failure::Domain(OrderError::AlreadyCancelled(_))), Action::Cancel { .. }) => {
                Err(())
            }
            (Err(Failure::Domain(rejection)), _) => {
                return check_own_reply(&mut known, action, false, &rejection);
            }
        };
        self.pending.pop_back();
        known.coverage.acknowledged += 1;
        known.coverage.settled += u64::from(attempts > 0);
        known.coverage.refused += u64::from(answer.is_err());
        let (Action::Create(product) | Action::Cancel { product, .. }) = action;
        let names_it = answer.as_ref().is_ok_and(|order| order.product_id == *product);
        check_own_reply(&mut known, action, names_it || answer.is_err(), &answer)?;
        let entry = known.orders.entry(product.clone()).or_default();
        entry.seen = entry.seen.max(position);
        let first = match action {
            Action::Create(_) => {
                if visible {
                    entry.shown_at.insert(node_index);
                }
                let before = answer.clone().ok().and_then(|order| entry.created.replace(order));
                if answer.is_ok() {
                    known.note_acknowledged(product);
                }
                check_same_answer(&mut known, action, before.map(Ok).as_ref(), &answer)?
            }
            Action::Cancel { key, .. } => {
                if visible {
                    entry.cancel_shown_at.insert(node_index);
                }
                let before = entry.cancels.insert(key.clone(), Some(answer.clone().ok()));
                let before = before.flatten().map(|before| before.ok_or(()));
                let first = check_same_answer(&mut known, action, before.as_ref(), &answer)?;
                check_one_cancellation(&mut known, product)?;
                first
            }
        };
        if first && matches!(action, Action::Create(_)) {
            self.known.push(product.clone());
        }
        Ok(())
    }

    /// Repeats an answered command, which must return the same answer.
    async fn repeat(&mut self, node: &impl Endpoint, product: String) -> Result<(), Violation> {
        let key = {
            let mut known = self.oracle.known.lock();
            known.coverage.repeated += 1;
            known.orders.get(&product).and_then(|order| {
                let answered = order.cancels.iter().filter(|(_, answer)| answer.is_some());
                let all: Vec<_> = answered.map(|(key, _)| key.clone()).collect();
                self.rng.choice(all)
            })
        };
        let action = match key {
            Some(key) if self.rng.bool() => Action::Cancel { product, key },
            _ => Action::Create(product),
        };
        self.send(node, action, 0).await
    }

    /// Reads an order at a random read level and checks what that level guarantees.
    async fn read(&mut self, node: &impl Endpoint, product: &str) -> Result<(), Violation> {
        let (order_id, order) = {
            let known = self.oracle.known.lock();
            let order = known.orders.get(product).cloned().unwrap_or_default();
            let Some(created) = &order.created else { return Ok(()) };
            (created.order_id, order)
        };
        let here = order.shown_at.contains(&node.node_index());
        let (level, seen) = match (self.rng.u8(0..3), here, order.seen) {
            (0, true, _) => (ReadLevel::Local, None),
            (0 | 1, _, Some(seen)) => (ReadLevel::Local, Some(seen)),
            _ => (ReadLevel::Linearizable, None),
        };
        // Few reads use the list, since it has all orders of the customer.
        let customer = (self.rng.u8(0..8) == 0).then(|| order.customer.clone());
        // A node that has shown the order may not have applied its cancellation yet.
        let mut expected = match (level, seen) {
            (ReadLevel::Local, None) => order.shown_by(node.node_index()),
            _ => order,
        };
        let read = OrderRead { order_id, level, seen, customer };
        let Some(answers) = node.call(|node| read.answers(node)).await else { return Ok(()) };

        let mut known = self.oracle.known.lock();
        if !expected.is_cancelled() {
            // Another client may have requested a cancellation meanwhile.
            let now = known.orders.get(product).cloned().unwrap_or_default();
            expected.cancels = now.cancels.into_keys().map(|key| (key, None)).collect();
        }
        if answers.iter().any(Result::is_ok) {
            known.coverage.read(level, seen);
        }
        answers.into_iter().try_for_each(|answer| match answer {
            Ok(order) => check_read(&mut known, &expected, &order),
            Err(Failure::Domain(rejection)) => {
                Err(missing_order(&mut known, product, level, rejection))
            }
            Err(Failure::Fault(_)) => Ok(()),
        })
    }
}
