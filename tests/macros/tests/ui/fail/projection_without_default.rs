//! A projection without an initial state, and one that folds an ephemeral event.

#[path = "../orders.rs"]
mod orders;

use catga::prelude::*;
use orders::*;

#[derive(Serialize, Deserialize)]
struct Book {
    orders: u32,
}

#[projection(name = "orders", version = 1)]
impl Book {
    fn created(&mut self, _event: &OrderCreated) {
        self.orders += 1;
    }

    fn viewed(&mut self, _event: &OrderViewed) {}
}

fn main() {}
