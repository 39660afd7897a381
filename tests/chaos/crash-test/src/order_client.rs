use std::sync::Arc;

use catga_cli::client::{Answered, Client};
use hyper::StatusCode;

use crate::anomalies::Anomaly;
use crate::counters::Counters;
use crate::harness::{Gate, Order, OrderStatus, describe, order_call};
use crate::ledger::{AcknowledgedOrder, Acknowledgement, ClientRecord};

/// The percentage of requests that cancel an order.
const CANCELS: usize = 10;
/// The percentage of requests that replay an answered key.
const REPLAYS: usize = 4;

/// An anomaly was reported. The client stops, so that it does not report follow-up anomalies.
struct Aborted;

/// A client that places orders for its customer, cancels some, and replays some answered keys.
pub(super) struct OrderClient {
    pub(super) http: Client,
    pub(super) rng: fastrand::Rng,
    pub(super) counters: Arc<Counters>,
    pub(super) record: ClientRecord,
}

impl OrderClient {
    /// Sends requests until the load is finished or an anomaly is found.
    pub(super) async fn run(mut self, gate: &Gate) -> ClientRecord {
        while let Some(_turn) = gate.turn().await {
            let known = self.record.orders.len();
            let choice = self.rng.usize(..100);
            let index = self.rng.usize(..known.max(1));
            let done = if known > 0 && choice < CANCELS {
                self.cancel(index).await
            } else if known > 0 && choice < CANCELS + REPLAYS {
                self.replay(index).await
            } else {
                self.place().await
            };
            if done.is_err() {
                break;
            }
        }
        self.record
    }

    async fn place(&mut self) -> Result<(), Aborted> {
        let customer = &self.record.customer;
        let key = format!("{customer}-{}", self.record.orders.len());
        let quantity = self.rng.u32(1..10);
        let call = order_call(&key, quantity, customer);
        let response = self.counters.send(&mut self.http, &call).await.ok_or(Aborted)?;
        let created = self.expect(&key, &response, StatusCode::CREATED, OrderStatus::Created)?;
        let order = &created.order;
        let kills = self.counters.report.lock().kills;
        if (&order.product_id, order.quantity, &order.customer_id) != (&key, quantity, customer) {
            let what = format!("{key} requested a quantity of {quantity} and got {order:?}");
            self.counters.add(Anomaly::Mismatch, what);
        }
        let order = AcknowledgedOrder { key, quantity, kills, created, cancelled: None };
        self.record.orders.push(order);
        self.counters.count_acknowledged(response.sent);
        Ok(())
    }

    /// Cancels an order, or replays its keys if it is cancelled already.
    async fn cancel(&mut self, index: usize) -> Result<(), Aborted> {
        let order = &self.record.orders[index];
        if order.cancelled.is_some() {
            return self.replay(index).await;
        }
        let (call, key) = (order.cancel_call(), order.key.clone());
        let response = self.counters.send(&mut self.http, &call).await.ok_or(Aborted)?;
        let cancelled = self.expect(&key, &response, StatusCode::OK, OrderStatus::Cancelled)?;
        self.record.orders[index].cancelled = Some(cancelled);
        self.counters.report.lock().cancelled += 1;
        Ok(())
    }

    /// Replays the keys of an order at the next node.
    async fn replay(&mut self, index: usize) -> Result<(), Aborted> {
        self.http.next_server();
        let order = &self.record.orders[index];
        let (customer, counters) = (&self.record.customer, &self.counters);
        replay(&mut self.http, order, customer, counters).await.ok_or(Aborted)
    }

    /// Returns the acknowledgement, or reports an anomaly if the HTTP status or the order status differs.
    fn expect(
        &self,
        key: &str,
        response: &Answered,
        status: StatusCode,
        order_status: OrderStatus,
    ) -> Result<Acknowledgement, Aborted> {
        let answer = &response.answer;
        let order = answer.json::<Order>().filter(|order| order.status == order_status);
        let Some(order) = order.filter(|_| answer.status == status) else {
            self.counters.add(Anomaly::Unexpected, format!("{key}: {}", describe(answer)));
            return Err(Aborted);
        };
        if response.retries > 0 {
            self.counters.report.lock().retried += 1;
        }
        Ok(Acknowledgement { body: answer.body.clone(), node: response.server, order })
    }
}

/// Sends an acknowledged order, and its cancellation if there was one, again under the same keys. The
/// answers must be equal to the first. Returns None if no node answers.
pub(super) async fn replay(
    client: &mut Client,
    order: &AcknowledgedOrder,
    customer: &str,
    counters: &Counters,
) -> Option<()> {
    let created = (order.create_call(customer), StatusCode::CREATED, &order.created);
    let cancelled = order.cancelled.as_ref().map(|it| (order.cancel_call(), StatusCode::OK, it));
    for (call, status, first) in [created].into_iter().chain(cancelled) {
        let Answered { answer, server, .. } = counters.send(client, &call).await?;
        let mut report = counters.report.lock();
        report.replayed += 1;
        report.replayed_elsewhere += usize::from(server != first.node);
        report.replayed_after_kill += usize::from(order.kills < report.kills);
        if answer.status != status || answer.body != first.body {
            let first = String::from_utf8_lossy(&first.body);
            let what = format!("{} was answered {first}, then {}", order.key, describe(&answer));
            report.findings.add(Anomaly::Mismatch, what);
        }
    }
    Some(())
}
