//! A handler emits an ephemeral event.

#[path = "../orders.rs"]
mod orders;

use catga::prelude::*;
use orders::*;

struct Orders;

#[service]
impl Orders {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        tx.append(OrderViewed { order_id: cmd.order_id });
        Err(OrderError::NotFound.into())
    }
}

fn main() {}
