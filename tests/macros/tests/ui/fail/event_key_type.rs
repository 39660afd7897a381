//! The key of an event has an invalid type.

#[path = "../orders.rs"]
mod orders;

use catga::prelude::*;
use orders::*;

#[derive(serde::Serialize, serde::Deserialize, Event)]
#[event(name = "order.weighed", stream = Order, key = weight)]
struct OrderWeighed {
    weight: f64,
}

fn main() {}
