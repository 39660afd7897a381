//! The events of an order, and the aggregate `Order`, which is the state that these events add up to.
//!
//! Each order has its own stream of events. `stream = Order, key = order` puts an event into the stream of the order
//! that its field `order` names.

use catga::IndexKey;
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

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

/// The state of one order. A handler loads it to decide on a command, and the queries return it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Order {
    pub(crate) number: u64,
    pub(crate) item: String,
    pub(crate) cents: u32,
    pub(crate) status: Status,
}

/// Whether an order still waits for its payment.
#[derive(IndexKey, Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    Unpaid,
    Paid,
    Cancelled,
}

// Each method with an event applies that type of event. The one without `self` creates the state from the first event.
#[aggregate(name = "order")]
impl Order {
    fn created(event: &Created) -> Self {
        Self {
            number: event.order,
            item: event.item.clone(),
            cents: event.cents,
            status: Status::Unpaid,
        }
    }

    fn paid(&mut self, _event: &Paid) {
        self.status = Status::Paid;
    }

    fn cancelled(&mut self, _event: &Cancelled) {
        self.status = Status::Cancelled;
    }

    /// Lists the orders by their status. A query names this index as `Order::STATUS`.
    #[index]
    pub(crate) fn status(&self) -> Status {
        self.status
    }
}
