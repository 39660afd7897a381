//! The events of an order, the aggregate `Order` that they add up to, and the table of each customer's orders.

use catga::prelude::*;
use utoipa::ToSchema;

/// An order was placed.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order_id)]
pub(crate) struct OrderCreated {
    pub(crate) order_id: Uuid,
    pub(crate) customer_id: String,
    pub(crate) items: Vec<Item>,
}

/// An order was shipped.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.shipped", stream = Order, key = order_id)]
pub(crate) struct OrderShipped {
    pub(crate) order_id: Uuid,
}

/// The worker has issued the invoice of a shipped order.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.invoiced", stream = Order, key = order_id)]
pub(crate) struct OrderInvoiced {
    pub(crate) order_id: Uuid,
    pub(crate) invoice_id: Uuid,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Order {
    pub(crate) order_id: Uuid,
    pub(crate) customer_id: String,
    pub(crate) items: Vec<Item>,
    pub(crate) status: Status,
    /// The ids of its invoices. Exactly one is issued, soon after shipping.
    pub(crate) invoices: Vec<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Item {
    #[schema(pattern = r"\S", example = "PROD-001")]
    pub(crate) product_id: String,
    #[schema(example = "Laptop")]
    pub(crate) product_name: String,
    #[schema(minimum = 1, example = 1)]
    pub(crate) quantity: u32,
    #[schema(minimum = 0, example = 999.99)]
    pub(crate) unit_price: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    Created,
    Shipped,
}

#[aggregate(name = "order")]
impl Order {
    fn created(event: &OrderCreated) -> Self {
        Self {
            order_id: event.order_id,
            customer_id: event.customer_id.clone(),
            items: event.items.clone(),
            status: Status::Created,
            invoices: Vec::new(),
        }
    }

    fn shipped(&mut self, _event: &OrderShipped) {
        self.status = Status::Shipped;
    }

    fn invoiced(&mut self, event: &OrderInvoiced) {
        self.invoices.push(event.invoice_id);
    }
}

/// A table with the ids of each customer's orders. Its column `line` grows with each order.
///
/// Each node fills its own copy from the events, so it answers queries without asking another node.
pub(crate) struct OrderBook;

#[table(
    name = "orders",
    version = 1,
    schema = "create table orders (line integer primary key, customer text, id text);
              create index by_customer on orders (customer)"
)]
impl OrderBook {
    fn created(event: &OrderCreated) -> Rows {
        rows!("insert into orders values (null, $1, $2)", event.customer_id, event.order_id)
    }
}
