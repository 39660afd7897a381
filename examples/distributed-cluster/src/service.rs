//! The handlers and their routes. They are the same for all servers.

use catga::http::{Routes, get, post};
use catga::prelude::*;
use tracing::info;

use crate::messages::{CreateOrder, GetCustomerOrders, GetOrder, OrderError, ShipOrder};
use crate::order::{Order, OrderBook, OrderCreated, OrderInvoiced, OrderShipped, Status};

pub(crate) fn routes() -> Routes {
    Routes::new("Distributed cluster")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", post::<CreateOrder>().created(|it| format!("/orders/{}", it.order_id)))
        .route("/orders/{id}", get::<GetOrder>())
        .route("/orders/{id}/ship", post::<ShipOrder>())
        .route("/customers/{customerId}/orders", get::<GetCustomerOrders>())
}

/// Runs on the node that receives the request. After a crash a handler may run again, but only one run takes effect.
pub(crate) struct Orders {
    pub(crate) book: View<OrderBook>,
}

#[service]
impl Orders {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order> {
        let (order_id, CreateOrder { customer_id, items }) = (tx.new_id(), cmd);
        info!(command = "order.create", id = %tx.message_id(), %order_id, "processing");
        Ok(tx.create(OrderCreated { order_id, customer_id, items })?.into_state())
    }

    async fn ship(&self, cmd: ShipOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order_id = cmd.id;
        info!(command = "order.ship", id = %tx.message_id(), %order_id, "processing");
        let mut order = tx.load::<Order>(&order_id).await?.ok_or(OrderError::NotFound(order_id))?;
        if order.status == Status::Shipped {
            return Err(OrderError::AlreadyShipped(order_id).into());
        }
        order.emit(OrderShipped { order_id });
        Ok(order.into_state())
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        self.book.with(|book| book.order(&query.id).ok_or(OrderError::NotFound(query.id)))
    }

    async fn of_customer(&self, query: GetCustomerOrders) -> Answer<Vec<Order>> {
        Ok(self.book.read(|book| book.of_customer(&query.customer_id))?)
    }
}

/// Runs on every node.
pub(crate) struct EventLog;

#[service]
impl EventLog {
    #[subscriber(name = "log-created", each = "node", from = "now")]
    async fn created(&self, event: &OrderCreated) -> Result<(), Fault> {
        info!(event = "order.created", order_id = %event.order_id, "received");
        Ok(())
    }

    #[subscriber(name = "log-shipped", each = "node", from = "now")]
    async fn shipped(&self, event: &OrderShipped) -> Result<(), Fault> {
        info!(event = "order.shipped", order_id = %event.order_id, "received");
        Ok(())
    }
}

/// Runs on one worker at a time. Its event and its cursor are one effect, so an order gets one invoice.
pub(crate) struct Billing;

#[service]
impl Billing {
    #[subscriber(name = "invoices", each = "cluster", from = "start")]
    async fn invoice(&self, event: &OrderShipped, tx: &mut Tx) -> Result<(), Fault> {
        let (order_id, invoice_id) = (event.order_id, tx.new_id());
        info!(%order_id, %invoice_id, "issuing an invoice");
        tx.append(OrderInvoiced { order_id, invoice_id });
        Ok(())
    }
}
