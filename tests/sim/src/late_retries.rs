use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;
use order_cluster::messages::CreateOrder;
use order_cluster::order::OrderId;

use crate::background::BackgroundClient;
use crate::client::Endpoint;
use crate::invariants::check_key_retention;
use crate::oracle::Oracle;
use crate::{Invariant, Violation};

/// Number of keys in use at once, and for how many retention periods each is retried.
const KEYS: usize = 6;
const RETENTIONS: u32 = 3;

/// A client that repeats commands until long after their idempotency keys have expired. An expired
/// key creates another order.
#[derive(Debug)]
pub(crate) struct LateRetries {
    oracle: Arc<Oracle>,
    retention: Duration,
    rng: Rng,
    keys: Vec<UsedKey>,
    used: u64,
}

/// A key with the orders that were created under it.
#[derive(Debug)]
struct UsedKey {
    product: String,
    since: Duration,
    orders: BTreeSet<OrderId>,
}

impl LateRetries {
    pub(crate) fn new(oracle: Arc<Oracle>, retention: Duration, seed: u64) -> Self {
        Self { oracle, retention, rng: Rng::with_seed(seed), keys: Vec::new(), used: 0 }
    }
}

impl BackgroundClient for LateRetries {
    const NAME: &'static str = "late-retries";

    /// Creates an order, usually under a key that was used before.
    async fn step(&mut self, node: &impl Endpoint, host: &dyn Host) -> Result<(), Violation> {
        let (now, kept) = (host.now(), self.retention * RETENTIONS);
        self.keys.retain(|key| now < key.since + kept);
        if self.keys.len() < KEYS {
            self.used += 1;
            let product = format!("late-{}", self.used);
            self.keys.push(UsedKey { product, since: now, orders: BTreeSet::new() });
        }
        let key = self.rng.usize(..self.keys.len());
        let product = self.keys[key].product.clone();
        let command = CreateOrder {
            product_id: product.clone(),
            quantity: 1,
            customer_id: "late".to_owned(),
        };
        let key = &mut self.keys[key];
        let deadline = Duration::from_millis(self.rng.u64(300..3_000));
        let answer = node
            .call(async move |node: Node| node.send(command).key(product).deadline(deadline).await);
        let order = match answer.await {
            // The outcome stays unknown until the next retry.
            None | Some(Err(Failure::Fault(_))) => return Ok(()),
            Some(Ok(order)) if order.product_id == key.product => order,
            Some(other) => {
                let what = format!("the order of {} was answered with {other:?}", key.product);
                return Err(Invariant::Replies.broken(what));
            }
        };
        key.orders.insert(order.order_id);
        let (count, since) = (key.orders.len() as u32, host.now() - key.since);
        check_key_retention(
            &mut self.oracle.known.lock(),
            &key.product,
            count,
            since,
            self.retention,
        )
    }

    /// Waits long enough for a few commands per retention period.
    async fn pause(&mut self, host: &dyn Host) {
        let most = self.retention.as_millis() as u64 / 4;
        host.sleep(Duration::from_millis(self.rng.u64(1..most))).await;
    }
}
