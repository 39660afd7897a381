//! An order: its events, and the aggregate that they fold to.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order)]
pub(crate) struct Created {
    pub(crate) order: u64,
    pub(crate) item: String,
    pub(crate) cents: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.paid", stream = Order, key = order)]
pub(crate) struct Paid {
    pub(crate) order: u64,
    pub(crate) cents: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order)]
pub(crate) struct Cancelled {
    pub(crate) order: u64,
    /// What the customer had paid.
    pub(crate) refund_cents: u32,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Order {
    pub(crate) item: String,
    pub(crate) cents: u32,
    pub(crate) status: Status,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) enum Status {
    Unpaid,
    Paid,
    Cancelled,
}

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
