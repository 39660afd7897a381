//! The commands of the example's order service, a projection of its events, and its messages and events in short.

use std::collections::BTreeMap;

use catga::prelude::*;

pub(crate) use order_cluster::messages::{CancelOrder, CreateOrder};
pub(crate) use order_cluster::order::{
    Order, OrderCancelled, OrderCreated, OrderError, OrderId, Status,
};
pub(crate) use order_cluster::service::OrderCommands;

/// The open orders, each with its customer.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OrderBook(BTreeMap<OrderId, String>);

#[projection(name = "orders", version = 1)]
impl OrderBook {
    fn created(&mut self, event: &OrderCreated) {
        self.0.insert(event.order_id, event.customer_id.clone());
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        self.0.remove(&event.order_id);
    }
}

impl OrderBook {
    pub(crate) fn open_orders(&self, customer: &str) -> Vec<OrderId> {
        let of_customer = self.0.iter().filter(|(_, owner)| *owner == customer);
        of_customer.map(|(order_id, _)| *order_id).collect()
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "order.open", reply = Vec<OrderId>)]
pub(crate) struct GetOpenOrders {
    pub(crate) customer: String,
}

pub(crate) struct BookQueries {
    pub(crate) book: View<OrderBook>,
}

#[service]
impl BookQueries {
    async fn open_orders(&self, query: GetOpenOrders) -> Answer<Vec<OrderId>> {
        Ok(self.book.read(|book| book.open_orders(&query.customer))?)
    }
}

pub(crate) fn order_id(number: u128) -> OrderId {
    Uuid::from_u128(number).into()
}

pub(crate) fn create(customer: &str) -> CreateOrder {
    CreateOrder { product_id: "P".into(), quantity: 1, customer_id: customer.into() }
}

pub(crate) fn created(number: u128, customer: &str) -> OrderCreated {
    let CreateOrder { product_id, quantity, customer_id } = create(customer);
    OrderCreated { order_id: order_id(number), product_id, quantity, customer_id }
}

pub(crate) fn cancel(number: u128) -> CancelOrder {
    CancelOrder { order_id: order_id(number), reason: "twice".into() }
}

pub(crate) fn cancelled(number: u128, reason: &str) -> OrderCancelled {
    OrderCancelled { order_id: order_id(number), reason: reason.into() }
}
