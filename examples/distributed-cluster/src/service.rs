//! The handlers and their routes. They are the same for all servers.

use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::{At, NodeHandle, StateError};
use tracing::info;

use crate::messages::{CreateOrder, GetCustomerOrders, GetOrder, OrderError, ShipOrder};
use crate::order::{Order, OrderBook, OrderCreated, OrderInvoiced, OrderShipped, Status};

/// The number of ids in one query of the table, whose results are limited.
const PAGE: u32 = 1000;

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
    pub(crate) node: NodeHandle,
    pub(crate) book: Table<OrderBook>,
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
        let order = self.order(query.id, At::Latest).await?;
        Ok(order.ok_or(OrderError::NotFound(query.id))?)
    }

    async fn of_customer(&self, query: GetCustomerOrders) -> Answer<Vec<Order>> {
        let sql =
            "select line, id from orders where customer = $1 and line > $2 order by line limit $3";
        // All orders are read at one position, although commands go on.
        let at = At::Position(self.node.get()?.position());
        let (mut orders, mut after) = (Vec::new(), 0);
        loop {
            let ids: Vec<(i64, Uuid)> =
                self.book.rows(sql, (&query.customer_id, after, PAGE)).await?;
            for &(line, id) in &ids {
                let Some(order) = self.order(id, at).await? else { return Ok(orders) };
                orders.push(order);
                after = line;
            }
            if ids.len() < PAGE as usize {
                return Ok(orders);
            }
        }
    }
}

impl Orders {
    /// One aggregate needs no view: the journal finds its events by its key.
    async fn order(&self, id: Uuid, at: At) -> Result<Option<Order>, Fault> {
        match self.node.get()?.state::<Order>(&id).at(at).await {
            Ok(found) => Ok(Some(found.state)),
            Err(StateError::Fault(fault)) => Err(fault),
            Err(_) => Ok(None),
        }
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
