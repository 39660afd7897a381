//! Clients that place and ship orders. Each repeats a request under its idempotency key until a node answers it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga::host::Backoff;
use catga_cli::client::{Answered, Call, Client};
use catga_fleet::Servers;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::TIMEOUT;
use crate::messages::{CreateOrder, ShipOrder};
use crate::order::{Item, Order};

/// After this time a client retries at the next node, while the first attempt may still be running.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// One of this many orders is shipped.
const SHIP_ONE_OF: usize = 10;

/// The acknowledged orders of one client, each as last returned.
pub(super) struct Customer {
    pub(super) id: String,
    pub(super) orders: Vec<Order>,
}

/// The running clients. Dropping it aborts them.
pub(super) struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<Result<Customer>>,
}

#[derive(Default)]
struct Shared {
    is_finished: AtomicBool,
    outage: Mutex<Option<Outage>>,
}

struct Outage {
    since: Instant,
    /// The time of the first acknowledgement of an order sent after `since`.
    until: Option<Instant>,
}

impl Load {
    pub(super) fn start(nodes: &[SocketAddr], count: u16) -> Self {
        let (shared, mut clients) = (Arc::<Shared>::default(), JoinSet::new());
        for number in 0..usize::from(count) {
            let (behind, ahead) = nodes.split_at(number % nodes.len());
            let client = Client::new([ahead, behind].concat()).timeout(REQUEST_TIMEOUT);
            clients.spawn(place_orders(client, format!("customer-{number}"), shared.clone()));
        }
        Self { shared, clients }
    }

    /// Waits for the acknowledgement of an order that is sent after this call, and returns its time.
    pub(super) async fn next_order(&mut self, nodes: &mut Servers) -> Result<Instant> {
        *self.shared.outage() = Some(Outage { since: Instant::now(), until: None });
        loop {
            if let Some(until) = self.shared.outage().as_ref().and_then(|outage| outage.until) {
                return Ok(until);
            }
            nodes.check_running()?;
            // A client ends early only if it has failed, which it does after `TIMEOUT` without an answer.
            if let Some(ended) = self.clients.try_join_next() {
                ended??;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Waits until each client has the answer to its last request.
    pub(super) async fn finish(self) -> Result<Vec<Customer>> {
        self.shared.is_finished.store(true, Ordering::Relaxed);
        self.clients.join_all().await.into_iter().collect()
    }
}

impl Shared {
    fn outage(&self) -> MutexGuard<'_, Option<Outage>> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn acknowledge(&self, sent: Instant) {
        if let Some(outage) = self.outage().as_mut().filter(|outage| sent >= outage.since) {
            outage.until.get_or_insert_with(Instant::now);
        }
    }
}

async fn place_orders(mut client: Client, id: String, shared: Arc<Shared>) -> Result<Customer> {
    let mut orders = Vec::new();
    while !shared.is_finished.load(Ordering::Relaxed) {
        // The product is named after the key, so that two orders for one request can be recognized.
        let key = format!("{id}-{}", orders.len());
        let item = Item {
            product_id: key.clone(),
            product_name: "Cup".to_owned(),
            quantity: 2,
            unit_price: 4.99,
        };
        let create =
            Call::post("/orders", &CreateOrder { customer_id: id.clone(), items: vec![item] });
        let (mut order, sent): (Order, _) = send(&mut client, &create.keyed(&key)).await?;
        shared.acknowledge(sent);
        if orders.len() % SHIP_ONE_OF == 0 {
            // Ship at another node, which must see the order. This also rebalances the clients after an outage.
            client.next_server();
            let ship = Call::post(
                format!("/orders/{}/ship", order.order_id),
                &ShipOrder { id: order.order_id },
            );
            (order, _) = send(&mut client, &ship.keyed(format!("{key}-ship"))).await?;
        }
        orders.push(order);
    }
    Ok(Customer { id, orders })
}

/// Retries `call` until it is answered. Returns the reply, which must be a success, and the time of the last attempt.
pub(super) async fn send<T: DeserializeOwned>(
    client: &mut Client,
    call: &Call,
) -> Result<(T, Instant)> {
    let answered =
        client.send_until_answered(call, TIMEOUT, Backoff::new(RETRY_DELAY, RETRY_DELAY));
    let Answered { answer, sent, .. } = answered.await.with_context(|| format!("{call:?}"))?;
    ensure!(answer.status.is_success(), "{call:?} got {answer:?}");
    Ok((answer.json().with_context(|| format!("cannot read {answer:?}"))?, sent))
}
