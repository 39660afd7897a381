//! The handlers, which are the same for a single node and a cluster.

use catga::prelude::*;
use catga::tools::EventReaders;

use crate::book::OrderBook;
use crate::feed::Feed;
use crate::messages::{
    CancelOrder, CancelOwnOrder, CreateOrder, CustomerOrders, GetCustomerOrders, GetOrder,
    GetOrderPage, GetOwnOrder, OrderError,
};
use crate::order::{Order, OrderCancelled, OrderCreated};

/// The id of the cluster.
pub const CLUSTER: &str = "order-cluster";

/// Names everything that reads recorded events, for `order-cluster events check`.
pub fn readers() -> EventReaders {
    EventReaders::new()
        .aggregate::<Order>()
        .aggregate::<Feed>()
        .projection::<OrderBook>()
        .service::<Orders>()
}

/// Places, cancels and reads orders.
#[derive(Debug)]
pub struct Orders {
    /// The read model for queries.
    pub book: View<OrderBook>,
}

#[service]
impl Orders {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.create(OrderCreated {
            order_id: tx.new_id(),
            product_id: cmd.product_id,
            quantity: cmd.quantity,
            customer_id: cmd.customer_id,
        })?;
        Ok(order.into_state())
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let mut order =
            tx.load::<Order>(&cmd.order_id).await?.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        self.book.with(|book| book.order(&query.order_id))
    }

    async fn of_customer(&self, query: GetCustomerOrders) -> Answer<CustomerOrders, OrderError> {
        self.book.with(|book| book.of_customer(&query.customer_id, None, None))
    }

    async fn page(&self, query: GetOrderPage) -> Answer<CustomerOrders, OrderError> {
        let GetOrderPage { customer_id, limit, before } = query;
        self.book.with(|book| book.of_customer(&customer_id, limit, before))
    }
}

/// Reads and cancels orders for their customer, who is the caller.
/// The order of another customer is not found.
///
/// ```
/// use order_cluster::service::OwnOrders;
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
