//! An index in a projection.

#[path = "../orders.rs"]
mod orders;

use catga::prelude::*;
use orders::*;

#[derive(Default, Serialize, Deserialize)]
struct Book {
    orders: u64,
}

#[projection(name = "book")]
impl Book {
    fn created(&mut self, _event: &OrderCreated) {
        self.orders += 1;
    }

    #[index]
    fn orders(&self) -> u64 {
        self.orders
    }
}

fn main() {}
