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

/// A client ships one in this many orders.
const SHIP_ONE_OF: usize = 10;

/// The acknowledged orders of one client, each in the state of the last reply.
pub(super) struct Customer {
    pub(super) id: String,
    pub(super) orders: Vec<Order>,
}

/// The running clients. Dropping it aborts them.
pub(super) struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<Result<Customer>>,
}

/// The state that the clients share with [`Load`].
#[derive(Default)]
struct Shared {
    /// Tells the clients to stop.
    is_finished: AtomicBool,
    outage: Mutex<Option<Outage>>,
}

/// The measurement that [`Load::next_order`] has begun last.
struct Outage {
    since: Instant,
    /// The time of the first acknowledgement of an order sent after `since`.
    until: Option<Instant>,
}

/// A successful answer.
pub(super) struct Reply<T> {
    pub(super) body: T,
    /// When the attempt that got this answer was sent.
    sent: Instant,
}

impl Load {
    /// Starts `count` clients.
    pub(super) fn start(nodes: &[SocketAddr], count: u16) -> Self {
        let shared = Arc::<Shared>::default();
        let mut clients = JoinSet::new();
        for number in 0..usize::from(count) {
            // Rotate the list, so that the clients begin at different nodes.
            let (behind, ahead) = nodes.split_at(number % nodes.len());
            let client = Client::new([ahead, behind].concat()).timeout(REQUEST_TIMEOUT);
            clients.spawn(place_orders(client, format!("customer-{number}"), shared.clone()));
        }
        Self { shared, clients }
    }

    /// Waits until an order that is sent after this call is acknowledged, and returns the time of that acknowledgement.
    /// Fails if a node exits or a client gives up meanwhile.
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

    /// Stops the clients, and waits until each has the answer to its last request.
    pub(super) async fn finish(self) -> Result<Vec<Customer>> {
        self.shared.is_finished.store(true, Ordering::Relaxed);
        self.clients.join_all().await.into_iter().collect()
    }
}

impl Shared {
    fn outage(&self) -> MutexGuard<'_, Option<Outage>> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that an order was acknowledged. That ends the outage, unless the order was `sent` before the outage began.
    fn acknowledge(&self, sent: Instant) {
        if let Some(outage) = self.outage().as_mut()
            && sent >= outage.since
        {
            outage.until.get_or_insert_with(Instant::now);
        }
    }
}

/// Runs one client, which orders as the customer `id` until the load is finished.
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
        let created: Reply<Order> = send(&mut client, &create.keyed(&key)).await?;
        shared.acknowledge(created.sent);

        let mut order = created.body;
        if orders.len() % SHIP_ONE_OF == 0 {
            // Ship at another node, which must see the order. This also rebalances the clients after an outage.
            client.next_server();
            let ship = Call::post(
                format!("/orders/{}/ship", order.order_id),
                &ShipOrder { id: order.order_id },
            );
            order = send(&mut client, &ship.keyed(format!("{key}-ship"))).await?.body;
        }
        orders.push(order);
    }
    Ok(Customer { id, orders })
}

/// Retries `call` until it is answered. Fails unless the answer is a success.
pub(super) async fn send<T: DeserializeOwned>(
    client: &mut Client,
    call: &Call,
) -> Result<Reply<T>> {
    let backoff = Backoff::new(RETRY_DELAY, RETRY_DELAY);
    let answered = client.send_until_answered(call, TIMEOUT, backoff).await;
    let Answered { answer, sent, .. } = answered.with_context(|| format!("{call:?}"))?;
    ensure!(answer.status.is_success(), "{call:?} got {answer:?}");
    let body = answer.json().with_context(|| format!("cannot read {answer:?}"))?;
    Ok(Reply { body, sent })
}
