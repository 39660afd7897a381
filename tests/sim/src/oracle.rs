use std::collections::{BTreeMap, BTreeSet};

use catga::Position;
use catga_testkit::Trace;
use fastrand::Rng;
use order_cluster::order::{Order, Status};
use parking_lot::Mutex;

use crate::{Coverage, Violation};

/// The trace line that marks a violation.
pub(crate) const VIOLATION: &str = "an invariant is violated";

/// Holds the expected state of all orders, derived from the clients' requests and answers. Also holds the coverage and
/// the first violation.
#[derive(Debug)]
pub(crate) struct Oracle {
    pub(crate) known: Mutex<OracleState>,
    trace: Trace,
}

#[derive(Debug, Default)]
pub(crate) struct OracleState {
    /// Every order that was sent, by its unique product.
    pub(crate) orders: BTreeMap<String, OrderState>,
    /// The products of the acknowledged orders, sorted.
    acknowledged_products: Vec<String>,
    pub(crate) coverage: Coverage,
    violation: Option<Violation>,
    clients_stopped: bool,
}

/// Expected state of one order.
#[derive(Clone, Debug, Default)]
pub(crate) struct OrderState {
    pub(crate) customer: String,
    /// The acknowledged order.
    pub(crate) created: Option<Order>,
    /// Answers to cancellations by key. The inner `None` is a rejection because the order was
    /// cancelled already.
    pub(crate) cancels: BTreeMap<String, Option<Option<Order>>>,
    /// Newest position of this order that a client has seen.
    pub(crate) seen: Option<Position>,
    /// Nodes whose views have shown the order.
    pub(crate) shown_at: BTreeSet<usize>,
    /// Nodes whose views have shown its cancellation.
    pub(crate) cancel_shown_at: BTreeSet<usize>,
}

impl Oracle {
    pub(crate) fn new(trace: Trace) -> Self {
        Self { known: Mutex::default(), trace }
    }

    /// Records a violation, unless there is an earlier one.
    pub(crate) fn report_violation(&self, violation: Violation) {
        let known = &mut *self.known.lock();
        if known.violation.is_none() {
            self.trace.note(VIOLATION);
            known.violation = Some(violation);
        }
    }

    pub(crate) fn stop_clients(&self) {
        self.known.lock().clients_stopped = true;
    }

    pub(crate) fn clients_stopped(&self) -> bool {
        self.known.lock().clients_stopped
    }

    /// Returns an acknowledged order of any client.
    pub(crate) fn random_order(&self, rng: &mut Rng) -> Option<String> {
        rng.choice(&self.known.lock().acknowledged_products).cloned()
    }

    /// Fails with the first violation.
    pub(crate) fn verdict(&self) -> Result<(), Violation> {
        self.known.lock().violation.clone().map_or(Ok(()), Err)
    }
}

impl OracleState {
    pub(crate) fn note_acknowledged(&mut self, product: &String) {
        if let Err(place) = self.acknowledged_products.binary_search(product) {
            self.acknowledged_products.insert(place, product.clone());
        }
    }

    pub(crate) fn acknowledged(&self, customer: &str) -> BTreeMap<String, OrderState> {
        let own = |order: &OrderState| order.customer == customer && order.created.is_some();
        let acknowledged = self.orders.iter().filter(|(_, order)| own(order));
        acknowledged.map(|(product, order)| (product.clone(), order.clone())).collect()
    }
}

impl OrderState {
    /// Returns true if a client knows that the order is cancelled.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.cancels.values().any(Option::is_some)
    }

    /// Returns the oldest state that a local read may return at a node that has shown the order.
    pub(crate) fn shown_by(&self, node_index: usize) -> Self {
        let mut this = self.clone();
        if !this.cancel_shown_at.contains(&node_index) {
            for answer in this.cancels.values_mut() {
                *answer = None;
            }
        }
        this
    }

    /// Compares an order from a node with the expected state.
    pub(crate) fn compare(&self, shown: &Order) -> Result<(), String> {
        if let Some(created) = &self.created {
            let expected = Order { status: shown.status, ..created.clone() };
            if expected != *shown {
                return Err(format!("{shown:?} was acknowledged as {created:?}"));
            }
        }
        match shown.status {
            Status::Created if self.is_cancelled() => {
                Err(format!("order {} was cancelled, and is shown as created", shown.product_id))
            }
            Status::Cancelled if self.cancels.is_empty() => {
                Err(format!("order {} is shown as cancelled without a request", shown.product_id))
            }
            _ => Ok(()),
        }
    }
}
