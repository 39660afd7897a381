use std::sync::Arc;

use hyper::StatusCode;
use tokio::sync::watch;

use crate::anomalies::Anomaly;
use crate::counters::Counters;
use crate::ledger::{AcknowledgedOrder, Acknowledgement, ClientRecord, create};
use crate::order::{Order, OrderStatus};
use crate::retry::send_until_answered;
use catga_cli::client::{Answer, Answered, Client};

/// The current phase of the clients of a crash test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// They send requests.
    Running,
    /// They send no new requests.
    Paused,
    /// They end after their current request.
    Finished,
}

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
    pub(super) phase: watch::Receiver<Phase>,
    pub(super) counters: Arc<Counters>,
    pub(super) record: ClientRecord,
}

impl OrderClient {
    /// Sends requests until the load is finished or an anomaly is found.
    pub(super) async fn run(mut self) -> ClientRecord {
        while self.wait_while_paused().await {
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

    /// Returns false if the load is finished.
    async fn wait_while_paused(&mut self) -> bool {
        let phase = self.phase.wait_for(|phase| *phase != Phase::Paused).await;
        phase.is_ok_and(|phase| *phase == Phase::Running)
    }

    async fn place(&mut self) -> Result<(), Aborted> {
        let (customer, number) = (&self.record.customer, self.record.orders.len());
        let key = format!("{customer}-{number}");
        let quantity = self.rng.u32(1..10);
        let call = create(&key, quantity, customer);
        let sent = send_until_answered(&mut self.http, &call, &self.counters).await;
        let response = sent.ok_or(Aborted)?;
        let created = self.expect(&key, &response, StatusCode::CREATED, OrderStatus::Created)?;
        let (order, kills) = (&created.order, self.counters.counts.lock().kills);
        if (&order.product_id, order.quantity, &order.customer_id) != (&key, quantity, customer) {
            let what = format!("{key} requested a quantity of {quantity} and got {order:?}");
            self.counters.counts.lock().findings.add(Anomaly::Mismatch, what);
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
        let sent = send_until_answered(&mut self.http, &call, &self.counters).await;
        let response = sent.ok_or(Aborted)?;
        let cancelled = self.expect(&key, &response, StatusCode::OK, OrderStatus::Cancelled)?;
        self.record.orders[index].cancelled = Some(cancelled);
        self.counters.counts.lock().cancelled += 1;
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
            self.counters.report_unexpected(format!("{key}: {}", describe(answer)));
            return Err(Aborted);
        };
        if response.retries > 0 {
            self.counters.counts.lock().retried += 1;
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
        let Answered { answer, server, .. } = send_until_answered(client, &call, counters).await?;
        let mut counts = counters.counts.lock();
        counts.replayed += 1;
        counts.replayed_elsewhere += usize::from(server != first.node);
        counts.replayed_after_kill += usize::from(order.kills < counts.kills);
        if answer.status != status || answer.body != first.body {
            let first = String::from_utf8_lossy(&first.body);
            let what = format!("{} was answered {first}, then {}", order.key, describe(&answer));
            counts.findings.add(Anomaly::Mismatch, what);
        }
    }
    Some(())
}

pub(super) fn describe(answer: &Answer) -> String {
    format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body))
}
