//! The messages of a service with callers, each of whom is a customer and reaches only their own orders.

use catga::prelude::*;
use utoipa::ToSchema;

use crate::book::OrderBook;
use crate::messages::{OrderError, OrderId};
use crate::order::{Order, OrderCancelled};

/// Returns one order of a customer.
#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get-own", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub struct GetOwnOrder {
    /// Which order.
    pub order_id: OrderId,
    /// Whose order it must be.
    pub customer_id: String,
}

/// Cancels an open order of a customer.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.cancel-own", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub struct CancelOwnOrder {
    /// Which order.
    pub order_id: OrderId,
    /// Whose order it must be.
    pub customer_id: String,
    /// Why.
    #[schema(example = "ordered twice")]
    pub reason: String,
}

/// Reads and cancels orders for their customer. The order of another customer is not found.
///
/// ```
/// use order_cluster::owned::OwnOrders;
///
/// let builder = catga::Catga::builder().service(|n| OwnOrders { book: n.projection() });
/// ```
#[derive(Debug)]
pub struct OwnOrders {
    /// The read model for queries.
    pub book: View<OrderBook>,
}

#[service]
impl OwnOrders {
    async fn get(&self, query: GetOwnOrder) -> Answer<Order, OrderError> {
        self.book.with(|book| {
            let order = book.order(&query.order_id)?;
            let is_own = order.customer_id == query.customer_id;
            is_own.then_some(order).ok_or(OrderError::NotFound(query.order_id))
        })
    }

    async fn cancel(&self, cmd: CancelOwnOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let own = order.filter(|order| order.customer_id == cmd.customer_id);
        let mut order = own.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }
}
