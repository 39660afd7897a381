//! The service whose operations are counted. Its own work is as small as it can be.

use std::future::ready;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

/// The steps of one saga. Each bears a share of the saga's start and end.
pub(crate) const STEPS: [&str; 4] = ["charge", "reserve", "pack", "ship"];

/// Makes an order about 256 bytes long.
pub(crate) const NOTE_BYTES: usize = 200;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "budget.sum", reply = u32)]
pub(crate) struct Sum(pub(crate) u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "budget.add", reply = u32)]
pub(crate) struct Add(pub(crate) u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.fulfil")]
pub(crate) struct Fulfil(pub(crate) u32);

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place", reply = Order)]
pub(crate) struct PlaceOrder {
    customer: String,
    quantity: u32,
    note: String,
}

impl PlaceOrder {
    pub(crate) fn sample(number: u32) -> Self {
        let customer = format!("customer-{:03}", number % 100);
        Self { customer, quantity: 2, note: "n".repeat(NOTE_BYTES) }
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = id)]
struct OrderPlaced {
    id: Uuid,
    customer: String,
    quantity: u32,
    note: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub(crate) struct Order {
    pub(crate) id: Uuid,
    quantity: u32,
}

#[aggregate(name = "order")]
impl Order {
    fn placed(event: &OrderPlaced) -> Self {
        Self { id: event.id, quantity: event.quantity }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Sales {
    items: u64,
}

#[projection(name = "sales", version = 1)]
impl Sales {
    fn placed(&mut self, event: &OrderPlaced) {
        self.items += u64::from(event.quantity);
    }
}

pub(crate) struct Shop {
    /// A command waits until the views of its service have its events.
    _sales: View<Sales>,
}

impl Shop {
    pub(crate) fn new(sales: View<Sales>) -> Self {
        Self { _sales: sales }
    }
}

#[service]
impl Shop {
    async fn sum(&self, query: Sum) -> Answer<u32> {
        Ok(query.0.wrapping_add(1))
    }

    async fn add(&self, cmd: Add) -> Answer<u32> {
        Ok(cmd.0.wrapping_add(1))
    }

    async fn place(&self, cmd: PlaceOrder, tx: &mut Tx) -> Answer<Order> {
        let PlaceOrder { customer, quantity, note } = cmd;
        Ok(tx.create(OrderPlaced { id: tx.new_id(), customer, quantity, note })?.into_state())
    }

    async fn fulfil(&self, cmd: Fulfil, saga: &Saga) -> Answer<()> {
        for step in STEPS {
            saga.run(step, || ready(Answer::<u32>::Ok(cmd.0))).await?;
        }
        Ok(())
    }
}
