//! Places and cancels orders, and arms alarms. Each request goes to any node.

use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;

use super::messages::{Fact, Kind, Order, Record, Rejected, STOCK};
use crate::client::Endpoint;

const DEADLINE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The number of distinct alarm names.
const ALARMS: u64 = 6;

pub(crate) type AnsweredOrder = (Order, Answer<u64, Rejected>);

pub(crate) struct SagaClient<'a, F> {
    pub(crate) host: &'a dyn Host,
    /// Picks a random node. Returns `None` if that node is not serving.
    pub(crate) any_node: F,
}

impl<E: Endpoint, F: Fn() -> Option<E>> SagaClient<'_, F> {
    /// Retries an order under its key until the saga answers, and sometimes cancels it meanwhile.
    pub(crate) async fn place(&self, number: u64, rng: &mut Rng) -> AnsweredOrder {
        let kinds =
            [Kind::Sleeps, Kind::AwaitsEvents, Kind::PacksParcels, Kind::HasChild, Kind::RunsAgain];
        let order = Order {
            id: 2 * number,
            kind: kinds[rng.usize(..kinds.len())],
            pieces: if rng.u8(0..10) == 0 { STOCK + 1 } else { rng.i64(1..=5) },
            wait_ms: rng.u64(0..800),
            fails: rng.u8(0..4) == 0,
        };
        let key = order.id.to_string();
        let cancel = async {
            if rng.u8(0..4) == 0 {
                self.host.sleep(Duration::from_millis(rng.u64(0..600))).await;
                let cancel =
                    async move |node: Node| node.saga::<Order>(&key).cancel("on purpose").await;
                (self.any_node)()?.call(cancel).await;
            }
            Some(())
        };
        let (answer, _) = futures_util::future::join(self.answer(&order), cancel).await;
        (order, answer)
    }

    /// Begins or joins the saga of `order`.
    pub(crate) async fn answer(&self, order: &Order) -> Answer<u64, Rejected> {
        loop {
            let (key, order) = (order.id.to_string(), order.clone());
            let send = async move |node: Node| node.send(order).key(key).deadline(DEADLINE).await;
            if let Some(node) = (self.any_node)()
                && let Some(answer) = node.call(send).await
                && matches!(
                    fault_code(&answer),
                    None | Some(FaultCode::SagaCancelled | FaultCode::SagaFailed)
                )
            {
                return answer;
            }
            self.host.sleep(RETRY_PAUSE).await;
        }
    }

    /// Arms an alarm, and sometimes replaces or removes it at about its due time. The history shows which requests
    /// took effect.
    pub(crate) async fn arm(&self, rng: &mut Rng) {
        let (id, wait_ms) = (rng.u64(..ALARMS), rng.u64(0..500));
        let armed =
            |rng: &mut Rng| Fact::Armed { token: rng.u64(..), wait_ms, is_date: rng.u8(0..4) == 0 };
        self.record(id, armed(rng)).await;
        if rng.bool() {
            self.host.sleep(Duration::from_millis(wait_ms.saturating_sub(rng.u64(0..30)))).await;
            self.record(id, if rng.bool() { armed(rng) } else { Fact::Disarmed }).await;
        }
    }

    async fn record(&self, id: u64, fact: Fact) {
        if let Some(node) = (self.any_node)() {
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
