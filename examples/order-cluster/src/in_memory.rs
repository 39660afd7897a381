//! A variant of the order service that keeps all orders in a projection, so its memory grows with each order. The
//! program does not use it.
//!
//! Tests compare the answers of the table in `book` with those of this variant. The simulator also runs this variant,
//! since SQLite cannot use a simulated disk.

use std::collections::BTreeMap;

use catga::prelude::*;

use crate::book::page;
use crate::messages::{
    CancelOrder, CancelOwnOrder, CreateOrder, CustomerOrders, GetCustomerOrders, GetOrder,
    GetOrderPage, GetOwnOrder, OrderError, OrderId,
};
use crate::order::{Order, OrderCancelled, OrderCreated};
use crate::service::OrderCommands;

/// A projection of all orders. Each node computes its own copy from the events.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OrderBook {
    orders: BTreeMap<OrderId, Order>,
    /// The orders of each customer, the newest last.
    by_customer: BTreeMap<String, Vec<OrderId>>,
}

#[projection(name = "orders", version = 1)]
impl OrderBook {
    fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {
        let order = Order::created(event, meta);
        self.by_customer.entry(order.customer_id.clone()).or_default().push(order.order_id);
        self.orders.insert(order.order_id, order);
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        if let Some(order) = self.orders.get_mut(&event.order_id) {
            order.cancelled(event);
        }
    }
}

impl OrderBook {
    /// Returns one order.
    pub fn order(&self, id: &OrderId) -> Result<Order, OrderError> {
        self.orders.get(id).cloned().ok_or(OrderError::NotFound(*id))
    }

    /// Returns a page of a customer's orders, the newest last. It has at most `limit` orders, and at most `ORDERS_MAX`.
    /// With `before`, it ends before the order with that index.
    pub fn of_customer(
        &self,
        customer: &str,
        limit: Option<u32>,
        before: Option<u64>,
    ) -> Result<CustomerOrders, OrderError> {
        let ids = self
            .by_customer
            .get(customer)
            .ok_or_else(|| OrderError::NoCustomer(customer.to_owned()))?;

        let page = page(ids.len(), limit, before);
        let next = (page.start > 0).then_some(page.start as u64);
        let orders = ids[page].iter().filter_map(|id| self.orders.get(id).cloned()).collect();
        Ok(CustomerOrders { customer_id: customer.to_owned(), orders, next })
    }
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
        OrderCommands.create(cmd, tx).await
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        OrderCommands.cancel(cmd, tx).await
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

/// Reads and cancels the orders of the authenticated caller. The order of another customer is rejected as not found.
///
/// ```
/// use order_cluster::service::OwnOrders;
///
/// let builder = catga::Catga::builder().service(|wiring| OwnOrders { book: wiring.projection() });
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
            if order.customer_id != query.customer_id {
                return Err(OrderError::NotFound(query.order_id));
            }
            Ok(order)
        })
    }

    async fn cancel(&self, cmd: CancelOwnOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        OrderCommands.cancel_own(cmd, tx).await
    }
}
