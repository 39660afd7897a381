//! The handlers, the subscribers and the HTTP routes of the application. They are the same on every kind of server.

use catga::history::{At, StateError};
use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::{NodeHandle, Page};
use tracing::info;

use crate::messages::{CreateOrder, GetCustomerOrders, GetOrder, OrderError, ShipOrder};
use crate::order::{Order, OrderBook, OrderCreated, OrderInvoiced, OrderShipped, Status};

/// The size of a table's results is limited, so the ids of a customer's orders are read in pages of this size.
const IDS_PER_PAGE: usize = 1000;

/// Maps HTTP paths to the commands and the queries.
pub(crate) fn routes() -> Routes {
    let location = |order: &Order| format!("/orders/{}", order.order_id);
    Routes::new("Distributed cluster")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", post::<CreateOrder>().created(location))
        .route("/orders/{id}", get::<GetOrder>())
        .route("/orders/{id}/ship", post::<ShipOrder>())
        .route("/customers/{customerId}/orders", get::<GetCustomerOrders>())
}

/// Places, ships and reads orders.
///
/// A handler runs on the node that receives the request. After a crash it may run again, but only one run takes effect.
pub(crate) struct Orders {
    /// Reads single orders from the journal.
    pub(crate) node: NodeHandle,
    pub(crate) book: Table<OrderBook>,
}

#[service]
impl Orders {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order> {
        let CreateOrder { customer_id, items } = cmd;
        let order_id = tx.new_id();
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

    /// Finds the ids of the customer's orders in the table, and reads each order from the journal.
    async fn of_customer(&self, query: GetCustomerOrders) -> Answer<Vec<Order>> {
        let sql = "select line, id from orders where customer = $1 order by line";
        // Commands go on meanwhile. Reading all orders at one position of the journal makes the answer show one moment.
        let at = At::Position(self.node.get()?.position());

        let mut orders = Vec::new();
        let mut page = Page { after: None, limit: IDS_PER_PAGE };
        loop {
            let ids = self.book.page::<(i64, Uuid)>(sql, (&query.customer_id,), &page).await?;
            for (_line, id) in ids.items {
                // An order that does not exist at that position was placed later, and so were all orders after it.
                let Some(order) = self.order(id, at).await? else { return Ok(orders) };
                orders.push(order);
            }
            if ids.next.is_none() {
                return Ok(orders);
            }
            page.after = ids.next;
        }
    }
}

impl Orders {
    /// Returns the state of an order at `at`, or `None` if it did not exist then.
    ///
    /// Reading one aggregate needs no view, because the journal finds the events of a stream by its key.
    async fn order(&self, id: Uuid, at: At) -> Result<Option<Order>, Fault> {
        match self.node.get()?.state::<Order>(&id).at(at).await {
            Ok(found) => Ok(Some(found.state)),
            Err(StateError::Fault(fault)) => Err(fault),
            Err(_) => Ok(None),
        }
    }
}

/// Logs the orders that are placed and shipped. With `each = "node"`, every node gets every event.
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

/// Issues the invoice of each shipped order. With `each = "cluster"`, one worker at a time gets the events.
///
/// One transaction records both the invoice and the subscriber's cursor, so an order gets one invoice even after a
/// crash.
pub(crate) struct Billing;

#[service]
impl Billing {
    #[subscriber(name = "invoices", each = "cluster", from = "start")]
    async fn invoice(&self, event: &OrderShipped, tx: &mut Tx) -> Result<(), Fault> {
        let order_id = event.order_id;
        let invoice_id = tx.new_id();
        info!(%order_id, %invoice_id, "issuing an invoice");
        tx.append(OrderInvoiced { order_id, invoice_id });
        Ok(())
    }
}
