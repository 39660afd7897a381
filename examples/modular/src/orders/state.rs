//! The private part of the module `orders`: the saga that places an order, the event that it records, and a projection
//! that counts the orders.

use catga::Wiring;
use catga::prelude::*;

use super::{CountOrders, OrderError, PlaceOrder, Receipt};
use crate::inventory::{InventoryError, Reserve, Restock};
use crate::payments::{Charge, PaymentError, Refund};

/// Records the order, as the last step of the saga. The type is private, so no other module can send it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "orders.record")]
struct Record(Placed);

/// An order was reserved and paid.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "orders.placed", stream = Order, key = order)]
struct Placed {
    order: Uuid,
    sku: String,
    quantity: u32,
    payment: Uuid,
}

/// The aggregate of an order. It has no fields, since no handler decides on the state of an order.
#[derive(Clone)]
struct Order;

#[aggregate(name = "orders.order")]
impl Order {
    fn placed(_event: &Placed) -> Self {
        Self
    }
}

/// The number of placed orders.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Count(u64);

#[projection(name = "orders.count", version = 1)]
impl Count {
    fn placed(&mut self, _event: &Placed) {
        self.0 += 1;
    }
}

/// The service of the module.
pub(super) struct Orders {
    count: View<Count>,
}

impl Orders {
    pub(super) fn new(wiring: &mut Wiring) -> Self {
        Self { count: wiring.projection() }
    }
}

#[service]
impl Orders {
    /// If a step is rejected, the compensations of the earlier steps run in reverse order.
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<Receipt, OrderError> {
        let PlaceOrder { sku, quantity, cents } = cmd;
        // These ids are the same in every attempt.
        let order = saga.id("order");
        let payment = saga.id("payment");

        // Each module has its own rejections, so the saga converts them to an `OrderError`.
        saga.send(Reserve { sku: sku.clone(), quantity })
            .compensate(Restock { sku: sku.clone(), quantity })
            .await
            .map_err(|failure| {
                failure.map_rejection(|InventoryError::OutOfStock| OrderError::OutOfStock)
            })?;
        saga.send(Charge { payment, cents }).compensate(Refund { payment }).await.map_err(
            |failure| failure.map_rejection(|PaymentError::Declined| OrderError::Declined),
        )?;

        // `Record` has no rejections, so its failure can only be a fault.
        let placed = Placed { order, sku, quantity, payment };
        saga.send(Record(placed)).await.map_err(Failure::into_fault)?;
        Ok(Receipt { order })
    }

    async fn record(&self, cmd: Record, tx: &mut Tx) -> Answer<()> {
        let Record(placed) = cmd;
        tx.create(placed)?;
        Ok(())
    }

    async fn count(&self, _query: CountOrders) -> Answer<u64> {
        Ok(self.count.read(|count| count.0)?)
    }
}
