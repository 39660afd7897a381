//! A projection that cannot be serialised and does not disable checkpoints.

#[path = "../orders.rs"]
mod orders;

use catga::prelude::*;
use orders::*;

#[derive(Default)]
struct Book {
    orders: u32,
}

#[projection(name = "orders", version = 1)]
impl Book {
    fn created(&mut self, _event: &OrderCreated) {
        self.orders += 1;
    }
}

/// Both derives are required.
#[derive(Default, Serialize)]
struct Written(u32);

#[projection(name = "written")]
impl Written {
    fn created(&mut self, _event: &OrderCreated) {
        self.0 += 1;
    }
}

/// Valid: it is rebuilt at each start.
#[derive(Default)]
struct Folded(u32);

#[projection(name = "folded", checkpoint = false)]
impl Folded {
    fn created(&mut self, _event: &OrderCreated) {
        self.0 += 1;
    }
}

fn main() {}
