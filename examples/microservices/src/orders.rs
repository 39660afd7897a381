//! The order service. It places an order by a saga that sends commands to the inventory and to the payment service.
//!
//! The saga is the same whether those two are modules of this node or other applications.

use std::time::Duration;

use catga::http::{get, post};
use catga::prelude::*;
use catga::{FaultCode, Layer, Module, Routes};
use utoipa::ToSchema;

use crate::contracts::inventory::{InventoryApi, InventoryError, Reserve, Restock};
use crate::contracts::orders::{Order, Placed};
use crate::contracts::payments::{Charge, PaymentError, PaymentsApi, Refund};

/// How long a customer waits for each of the other services.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);

/// Adds the service to a node. The node starts only if a module or an import provides both required contracts.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module
        .service(|wiring| Orders { count: wiring.projection() })
        .requires::<InventoryApi>()
        .requires::<PaymentsApi>()
}

/// Adds the routes of the service.
pub fn routes(routes: Routes) -> Routes {
    routes.route("/orders", post::<PlaceOrder>()).route("/orders/count", get::<CountOrders>())
}

/// Reserves the articles and takes the payment, or does neither.
#[derive(Debug, Command, Serialize, Deserialize, ToSchema)]
#[command(name = "orders.place", error = OrderError)]
pub struct PlaceOrder {
    /// The number of the order.
    pub order: u64,
    /// The article.
    pub sku: String,
    /// The number of pieces.
    pub quantity: u32,
    /// The total price.
    pub cents: u32,
}

/// Why an order was not placed.
#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, ToSchema, thiserror::Error)]
pub enum OrderError {
    /// The stock is less than the ordered quantity.
    #[error("the article is out of stock")]
    #[rejection(code = "orders.out-of-stock")]
    OutOfStock,
    /// The payment was not taken.
    #[error("the payment was declined")]
    #[rejection(code = "orders.declined")]
    Declined,
    /// Another order has this number.
    #[error("the number of the order is taken")]
    #[rejection(code = "orders.number-taken")]
    NumberTaken,
    /// A service has not answered in time.
    #[error("the order has timed out; place it again under a new key")]
    #[rejection(code = "orders.timed-out")]
    TimedOut,
}

/// Records the order, as the last step of the saga. The type is private, so no other service can send it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "orders.record", error = OrderError)]
struct Record(Placed);

/// Asks how many orders were placed.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "orders.count", reply = u64)]
struct CountOrders {}

/// The number of placed orders.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Count(u64);

#[projection(name = "orders.count", version = 1)]
impl Count {
    fn placed(&mut self, _event: &Placed) {
        self.0 += 1;
    }
}

/// The handlers of the service.
struct Orders {
    count: View<Count>,
}

#[service]
impl Orders {
    /// If a step is rejected or times out, the compensations run in reverse order.
    ///
    /// A step that has timed out is compensated only if it has run. That holds even if another application runs the
    /// step.
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<(), OrderError> {
        let PlaceOrder { order, sku, quantity, cents } = cmd;
        saga.send(Reserve { sku: sku.clone(), quantity })
            .within(STEP_TIMEOUT)
            .compensate(Restock { sku: sku.clone(), quantity })
            .await
            .map_err(into_order_failure)?;
        saga.send(Charge { order, cents })
            .within(STEP_TIMEOUT)
            .compensate(Refund { order, cents })
            .await
            .map_err(into_order_failure)?;
        saga.send(Record(Placed { order, sku, quantity })).await
    }

    async fn record(&self, cmd: Record, tx: &mut Tx) -> Answer<(), OrderError> {
        let Record(placed) = cmd;
        if tx.load::<Order>(&placed.order).await?.is_some() {
            return Err(OrderError::NumberTaken.into());
        }
        tx.create(placed)?;
        Ok(())
    }

    async fn count(&self, _query: CountOrders) -> Answer<u64> {
        Ok(self.count.read(|count| count.0)?)
    }
}

/// Turns the failure of a step into the failure of the order.
///
/// A timeout becomes a rejection. If the saga returned the fault, the customer would get only `saga-failed`.
fn into_order_failure<E: Into<OrderError>>(failure: Failure<E>) -> Failure<OrderError> {
    match failure {
        Failure::Fault(fault) if fault.code() == FaultCode::StepTimedOut => {
            OrderError::TimedOut.into()
        }
        other => other.map_rejection(Into::into),
    }
}

impl From<InventoryError> for OrderError {
    fn from(error: InventoryError) -> Self {
        match error {
            InventoryError::OutOfStock => Self::OutOfStock,
        }
    }
}

impl From<PaymentError> for OrderError {
    fn from(error: PaymentError) -> Self {
        match error {
            PaymentError::Declined => Self::Declined,
        }
    }
}
