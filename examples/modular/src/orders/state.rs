use catga::Wiring;
use catga::prelude::*;

use super::{CountOrders, OrderError, PlaceOrder, Receipt};
use crate::inventory::{InventoryError, Reserve, Restock};
use crate::payments::{Charge, PaymentError, Refund};

/// The last step of an order. No other module can send it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "orders.record")]
struct Record(Placed);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "orders.placed", stream = Order, key = order)]
struct Placed {
    order: Uuid,
    sku: String,
    quantity: u32,
    payment: Uuid,
}

#[derive(Clone)]
struct Order;

#[aggregate(name = "orders.order")]
impl Order {
    fn placed(_event: &Placed) -> Self {
        Self
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Count(u64);

#[projection(name = "orders.count", version = 1)]
impl Count {
    fn placed(&mut self, _event: &Placed) {
        self.0 += 1;
    }
}

pub(super) struct Orders {
    count: View<Count>,
}

impl Orders {
    pub(super) fn new(node: &mut Wiring) -> Self {
        Self { count: node.projection() }
    }
}

#[service]
impl Orders {
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<Receipt, OrderError> {
        let PlaceOrder { sku, quantity, cents } = cmd;
        let (order, payment) = (saga.id("order"), saga.id("payment"));
        saga.send(Reserve { sku: sku.clone(), quantity })
            .compensate(Restock { sku: sku.clone(), quantity })
            .await
            .map_err(|it| it.map_rejection(|InventoryError::OutOfStock| OrderError::OutOfStock))?;
        saga.send(Charge { payment, cents })
            .compensate(Refund { payment })
            .await
            .map_err(|it| it.map_rejection(|PaymentError::Declined| OrderError::Declined))?;
        let placed = Placed { order, sku, quantity, payment };
        saga.send(Record(placed)).await.map_err(Failure::into_fault)?;
        Ok(Receipt { order })
    }

    async fn record(&self, cmd: Record, tx: &mut Tx) -> Answer<()> {
        tx.create(cmd.0)?;
        Ok(())
    }

    async fn count(&self, _query: CountOrders) -> Answer<u64> {
        Ok(self.count.read(|count| count.0)?)
    }
}
