//! The event that other services may read from the order service.

use catga::prelude::*;

/// The events that other services may read.
pub type OrderEvents = (Placed,);

/// An order was reserved and paid.
#[derive(Debug, Event, Serialize, Deserialize)]
#[event(name = "orders.placed", stream = Order, key = order)]
pub struct Placed {
    /// The number of the order.
    pub order: u64,
    /// The article.
    pub sku: String,
    /// The number of pieces.
    pub quantity: u32,
}

/// The aggregate of an order. It is public because [`Placed`] names it as its stream, and it needs no fields.
#[derive(Clone, Debug)]
pub struct Order;

#[aggregate(name = "orders.order")]
impl Order {
    fn placed(_event: &Placed) -> Self {
        Self
    }
}
