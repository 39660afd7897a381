//! The handlers of the order service's commands and queries. They are the same for a single node and for a cluster.

use catga::prelude::*;
use catga::{Builder, States};

use crate::messages::{
    CancelOrder, CancelOwnOrder, CreateOrder, CustomerOrders, GetOrder, GetOrderPage, GetOwnOrder,
};
use crate::order::{Order, OrderCancelled, OrderCreated, OrderError};

/// The id of the cluster.
pub const CLUSTER: &str = "order-cluster";

/// The maximum number of orders in one answer.
const ORDERS_MAX: u32 = 100_000;

/// Adds all handlers to a node.
///
/// A node without authentication also gets the handlers for authenticated callers. It may become the leader, which
/// handles the commands of all members.
pub fn add(builder: Builder) -> Builder {
    builder.service(|_| OrderCommands).service(|wiring| OrderQueries { orders: wiring.states() })
}

/// Places and cancels orders.
#[derive(Debug)]
pub struct OrderCommands;

#[service]
impl OrderCommands {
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
        let Some(mut order) = tx.load::<Order>(&cmd.order_id).await? else {
            return Err(OrderError::NotFound(cmd.order_id).into());
        };
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }

    /// Rejects the order of another customer as not found, so that a caller cannot learn which orders exist.
    async fn cancel_own(&self, cmd: CancelOwnOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let own_order = order.filter(|order| order.customer_id == cmd.customer_id);
        let mut order = own_order.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }
}

/// Answers the queries. Each answer includes all events that this node has applied, so a client sees every command that
/// this node has answered.
struct OrderQueries {
    orders: States<Order>,
}

#[service]
impl OrderQueries {
    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        let order = self.orders.get(&query.order_id).await?;
        Ok(order.ok_or(OrderError::NotFound(query.order_id))?)
    }

    /// Rejects the order of another customer as not found.
    async fn get_own(&self, query: GetOwnOrder) -> Answer<Order, OrderError> {
        let order = self.orders.get(&query.order_id).await?;
        let own_order = order.filter(|order| order.customer_id == query.customer_id);
        Ok(own_order.ok_or(OrderError::NotFound(query.order_id))?)
    }

    /// Pages by rank: `before` and `next` count the customer's older orders. No order ever leaves this list, so a rank
    /// names the same place on every node at any time. A list whose entries come and go needs `page` and its cursor.
    async fn page(&self, query: GetOrderPage) -> Answer<CustomerOrders, OrderError> {
        let GetOrderPage { customer_id, limit, before } = query;
        let of_customer = self.orders.by(Order::CUSTOMER).is(&customer_id);
        let count = of_customer.count().await?;
        if count == 0 {
            return Err(OrderError::NoCustomer(customer_id).into());
        }

        let limit = limit.unwrap_or(ORDERS_MAX).min(ORDERS_MAX);
        let end = before.unwrap_or(count).min(count);
        let start = end.saturating_sub(limit.into());
        let orders = of_customer.skip(start).take((end - start) as usize).await?;
        Ok(CustomerOrders { customer_id, orders, next: (start > 0).then_some(start) })
    }
}
