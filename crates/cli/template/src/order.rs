//! The events of an order, and the aggregate `Order`, which is the state that these events add up to.
//!
//! Each order has its own stream of events. `stream = Order, key = order` puts an event into the stream of the order
//! that its field `order` names.

use catga::prelude::*;

/// An order was created, after its item was reserved.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order)]
pub(crate) struct Created {
    pub(crate) order: u64,
    pub(crate) item: String,
    pub(crate) cents: u32,
}

/// The customer has paid an order.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.paid", stream = Order, key = order)]
pub(crate) struct Paid {
    pub(crate) order: u64,
    pub(crate) cents: u32,
}

/// An order was cancelled, because its saga has failed or was cancelled.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order)]
pub(crate) struct Cancelled {
    pub(crate) order: u64,
    /// What the customer had paid.
    pub(crate) refund_cents: u32,
}

/// The state of one order. A handler loads it to decide on a command.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Order {
    pub(crate) item: String,
    pub(crate) cents: u32,
    pub(crate) status: Status,
}

/// Whether an order still waits for its payment.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) enum Status {
    Unpaid,
    Paid,
    Cancelled,
}

// Each method applies one type of event. The method without `self` creates the state from the first event.
#[aggregate(name = "order")]
impl Order {
    fn created(event: &Created) -> Self {
        Self { item: event.item.clone(), cents: event.cents, status: Status::Unpaid }
    }

    fn paid(&mut self, _event: &Paid) {
        self.status = Status::Paid;
    }

    fn cancelled(&mut self, _event: &Cancelled) {
        self.status = Status::Cancelled;
    }
}
