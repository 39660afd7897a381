//! Invalid past types, and past types without a conversion.

#[path = "../orders.rs"]
mod orders;

use catga::Past;
use catga::prelude::*;
use orders::*;

#[derive(Past, Deserialize)]
#[past(name = "order.placed", version = 1)]
struct PlacedV1 {
    order_id: OrderId,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.placed", version = 2, stream = Order, key = order_id, past = PlacedV1)]
struct WithoutFrom {
    order_id: OrderId,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.placed", version = 2, stream = Order, key = order_id, past = OrderId)]
struct OfNoShape {
    order_id: OrderId,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.placed", stream = Order, key = order_id, past = PlacedV1)]
struct VersionNotRaised {
    order_id: OrderId,
}

impl From<PlacedV1> for VersionNotRaised {
    fn from(past: PlacedV1) -> Self {
        Self { order_id: past.order_id }
    }
}

#[derive(Past, Deserialize)]
struct WithoutName;

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.seen", ephemeral, past = PlacedV1)]
struct Ephemeral;

/// Valid: it has a conversion, and is not a past type.
impl From<OrderId> for OfNoShape {
    fn from(order_id: OrderId) -> Self {
        Self { order_id }
    }
}

fn main() {}
