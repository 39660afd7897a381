//! Places and cancels orders, issues tickets and arms alarms. Each request goes to any node.

use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;

use super::messages::{Fact, Kind, Order, Record, Rejected, STOCK};
use crate::client::Endpoint;
use crate::cluster::Endpoints;

/// No order sleeps longer.
pub(crate) const WAIT_MAX_MS: u64 = 800;

const DEADLINE: Duration = Duration::from_secs(1);

/// The number of distinct alarm names.
const ALARMS: u64 = 6;

pub(crate) type AnsweredOrder = (Order, Answer<u64, Rejected>);

pub(crate) struct FulfilmentClient<'a>(pub(crate) Endpoints<'a>);

impl FulfilmentClient<'_> {
    /// Retries an order under its key until the saga answers, and sometimes cancels it meanwhile.
    pub(crate) async fn place(&self, number: u64, rng: &mut Rng) -> AnsweredOrder {
        let kinds =
            [Kind::Sleeps, Kind::AwaitsEvents, Kind::PacksParcels, Kind::HasChild, Kind::RunsAgain];
        let order = Order {
            id: 2 * number,
            kind: kinds[rng.usize(..kinds.len())],
            pieces: if rng.u8(0..10) == 0 { STOCK + 1 } else { rng.i64(1..=5) },
            wait_ms: rng.u64(0..WAIT_MAX_MS),
            fails: rng.u8(0..4) == 0,
        };
        let key = order.id.to_string();
        let cancel = async {
            if rng.u8(0..4) == 0 {
                self.0.host.sleep(Duration::from_millis(rng.u64(0..600))).await;
                let cancel =
                    async move |node: Node| node.saga::<Order>(&key).cancel("on purpose").await;
                self.0.any()?.call(cancel).await;
            }
            Some(())
        };
        let (answer, _) = futures_util::future::join(self.answer(&order), cancel).await;
        (order, answer)
    }

    /// Begins or joins the saga of `order`.
    pub(crate) async fn answer(&self, order: &Order) -> Answer<u64, Rejected> {
        let attempt = |node: Node, _| {
            let (key, order) = (order.id.to_string(), order.clone());
            async move {
                let answer = node.send(order).key(key).deadline(DEADLINE).await;
                let code = fault_code(&answer);
                matches!(code, None | Some(FaultCode::SagaCancelled | FaultCode::SagaFailed))
                    .then_some(answer)
            }
        };
        self.0.retry(attempt).await
    }

    /// Issues a ticket, unless the node fails.
    pub(crate) async fn issue(&self, ticket: u64) {
        self.record(ticket, Fact::TicketIssued).await;
    }

    /// Arms an alarm of its own that fires after `wait`.
    pub(crate) async fn arm_for(&self, wait: Duration) {
        let fact = Fact::Armed { token: 0, wait_ms: wait.as_millis() as u64, is_date: false };
        let attempt = |node: Node, _| async move {
            node.send(Record { id: ALARMS, fact }).key("long alarm").await.ok()
        };
        self.0.retry(attempt).await;
    }

    /// Arms an alarm, and sometimes replaces or removes it at about its due time. The history shows which requests
    /// took effect.
    pub(crate) async fn arm(&self, rng: &mut Rng) {
        let (id, wait_ms) = (rng.u64(..ALARMS), rng.u64(0..500));
        let armed =
            |rng: &mut Rng| Fact::Armed { token: rng.u64(..), wait_ms, is_date: rng.u8(0..4) == 0 };
        self.record(id, armed(rng)).await;
        if rng.bool() {
            self.0.host.sleep(Duration::from_millis(wait_ms.saturating_sub(rng.u64(0..30)))).await;
            self.record(id, if rng.bool() { armed(rng) } else { Fact::Disarmed }).await;
        }
    }

    async fn record(&self, id: u64, fact: Fact) {
        if let Some(node) = self.0.any() {
            node.call(async move |node: Node| {
                node.send(Record { id, fact }).deadline(DEADLINE).await
            })
            .await;
        }
    }
}

pub(crate) fn fault_code(answer: &Answer<u64, Rejected>) -> Option<FaultCode> {
    answer.as_ref().err()?.fault().map(Fault::code)
}
