use std::time::{Duration, Instant};

use catga_vocabulary::Position;
use fastrand::Rng;
use parking_lot::Mutex;

/// The orders that all clients share. They are replaced every few seconds, so that the number of
/// operations per order stays small enough for the linearizability checker.
#[derive(Debug, Default)]
pub(crate) struct SharedOrders(Mutex<Generations>);

#[derive(Debug, Default)]
struct Generations {
    number: u64,
    since: Option<Instant>,
    /// Orders of the previous generation, followed by the current generation.
    orders: Vec<SharedOrder>,
}

/// A shared order.
#[derive(Clone, Debug)]
pub(crate) struct SharedOrder {
    pub(crate) product: String,
    pub(crate) customer: String,
    pub(crate) quantity: u32,
    /// Known after the first reply.
    pub(crate) id: Option<String>,
    /// Newest position that any client has seen for this order; other clients use it as a session token.
    pub(crate) seen: Option<Position>,
    operations: usize,
}

/// Lifetime of a generation.
const LASTS: Duration = Duration::from_secs(3);
/// Orders per generation.
const ORDERS: usize = 8;
/// Maximum number of operations per order.
const OPERATIONS: usize = 200;

impl SharedOrders {
    /// Draws an order, or `None` if the drawn one has reached its limit.
    pub(crate) fn draw(&self, rng: &mut Rng) -> Option<SharedOrder> {
        let mut shared = self.0.lock();
        if shared.since.is_none_or(|since| since.elapsed() > LASTS) {
            shared.begin(rng);
        }
        // Sometimes an order of the previous generation, whose state must be unchanged.
        let old = shared.orders.len() - ORDERS;
        let number = match rng.usize(..8) {
            0 if old > 0 => rng.usize(..old),
            _ => old + rng.usize(..ORDERS),
        };
        let order = &mut shared.orders[number];
        order.operations += 1;
        (order.operations <= OPERATIONS).then(|| order.clone())
    }

    /// Stores the id and position that a client has seen.
    pub(crate) fn update(&self, product: &str, id: &str, seen: Option<Position>) {
        let mut shared = self.0.lock();
        if let Some(order) = shared.orders.iter_mut().find(|order| order.product == product) {
            order.id.get_or_insert_with(|| id.to_owned());
            order.seen = order.seen.max(seen);
        }
    }
}

impl Generations {
    fn begin(&mut self, rng: &mut Rng) {
        self.number += 1;
        self.since = Some(Instant::now());
        let last = self.orders.len().saturating_sub(ORDERS);
        self.orders.drain(..last);
        let number = self.number;
        let entry = |order| SharedOrder {
            product: format!("p{number}-{order}"),
            customer: format!("c{number}"),
            quantity: rng.u32(1..100),
            id: None,
            seen: None,
            operations: 0,
        };
        self.orders.extend((0..ORDERS).map(entry));
    }
}
