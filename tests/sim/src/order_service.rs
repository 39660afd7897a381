//! The shipped order service, and beside it a projection of the same orders.
//!
//! The service lists by an index, and has no projection. The [`OrderBook`] puts the checkpoints of projections, and the
//! waits of commands and queries for them, under the same checks: each read of orders asks both.

use std::collections::BTreeMap;

use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::{Builder, Position};
use futures_util::future::{OptionFuture, join, join3};
use order_cluster::messages::{GetOrder, GetOrderPage};
use order_cluster::order::{Order, OrderCancelled, OrderCreated, OrderError, OrderId};

/// Adds the order service and the projection to a node.
pub(crate) fn add(builder: Builder) -> Builder {
    order_cluster::service::add(builder).service(|wiring| BookQueries { book: wiring.projection() })
}

/// Returns the orders of `customer` twice: from the index of the service, and from the projection.
pub(crate) async fn lists(
    node: &Node,
    customer: &str,
    level: ReadLevel,
) -> Result<[Vec<Order>; 2], Fault> {
    let indexed = node.ask(all_orders(customer)).level(level);
    let booked = node.ask(GetBookedOrders { customer_id: customer.to_owned() }).level(level);
    let (indexed, booked) = join(indexed, booked).await;
    let indexed = match indexed {
        Ok(page) => page.orders,
        Err(Failure::Domain(_)) => Vec::new(),
        Err(Failure::Fault(fault)) => return Err(fault),
    };
    Ok([indexed, booked.map_err(Failure::into_fault)?])
}

fn all_orders(customer: &str) -> GetOrderPage {
    GetOrderPage { customer_id: customer.to_owned(), limit: None, before: None }
}

/// A client's read of one order.
pub(crate) struct OrderRead {
    pub(crate) order_id: OrderId,
    pub(crate) level: ReadLevel,
    /// The position that the client has seen.
    pub(crate) seen: Option<Position>,
    /// If it is set, the order is also looked up in the list of this customer.
    pub(crate) customer: Option<String>,
}

impl OrderRead {
    /// Returns the answers of the service, the projection and the list. They are asked at once, so that none of them
    /// profits from the wait of another.
    pub(crate) async fn answers(self, node: Node) -> Vec<Answer<Order, OrderError>> {
        let order_id = self.order_id;
        let listed = self.customer.as_deref().map(|customer| self.listed(&node, customer));
        let (loaded, booked, listed) = join3(
            self.ask(&node, GetOrder { order_id }),
            self.ask(&node, GetBookedOrder { order_id }),
            OptionFuture::from(listed),
        )
        .await;
        [loaded, booked].into_iter().chain(listed).collect()
    }

    async fn listed(&self, node: &Node, customer: &str) -> Answer<Order, OrderError> {
        let page = self.ask(node, all_orders(customer)).await?;
        let order = page.orders.into_iter().find(|order| order.order_id == self.order_id);
        Ok(order.ok_or(OrderError::NotFound(self.order_id))?)
    }

    async fn ask<Q: Query>(&self, node: &Node, query: Q) -> Answer<Q::Reply, Q::Error> {
        let asking = node.ask(query).level(self.level);
        match self.seen {
            Some(seen) => asking.after(seen).await,
            None => asking.await,
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct OrderBook {
    orders: BTreeMap<OrderId, Order>,
    /// The orders of each customer, the newest last. An event that is folded twice shows here.
    by_customer: BTreeMap<String, Vec<OrderId>>,
}

#[projection(name = "orders", version = 1)]
impl OrderBook {
    fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {
        self.by_customer.entry(event.customer_id.clone()).or_default().push(event.order_id);
        self.orders.insert(event.order_id, Order::created(event, meta));
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        if let Some(order) = self.orders.get_mut(&event.order_id) {
            order.cancelled(event);
        }
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "book.get", reply = Order, error = OrderError)]
struct GetBookedOrder {
    order_id: OrderId,
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "book.list", reply = Vec<Order>)]
struct GetBookedOrders {
    customer_id: String,
}

struct BookQueries {
    book: View<OrderBook>,
}

#[service]
impl BookQueries {
    async fn get(&self, query: GetBookedOrder) -> Answer<Order, OrderError> {
        let order = self.book.read(|book| book.orders.get(&query.order_id).cloned())?;
        Ok(order.ok_or(OrderError::NotFound(query.order_id))?)
    }

    async fn list(&self, query: GetBookedOrders) -> Answer<Vec<Order>> {
        self.book.with(|book| {
            let ids = book.by_customer.get(&query.customer_id).into_iter().flatten();
            Ok(ids.map(|id| book.orders[id].clone()).collect())
        })
    }
}
