//! The commands, queries and rejections of the application. These types define its HTTP API too.

use catga::prelude::*;
use utoipa::ToSchema;

use crate::order::{Item, Order};

/// Places an order.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.create", reply = Order, check = check_order)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CreateOrder {
    #[schema(pattern = r"\S", example = "CUST-001")]
    pub(crate) customer_id: String,
    #[schema(min_items = 1)]
    pub(crate) items: Vec<Item>,
}

/// Validates the fields of an order before its handler runs. A fault names its field, such as `items[0].quantity`.
fn check_order(order: &CreateOrder, faults: &mut FieldFaults) {
    faults.require(!order.customer_id.trim().is_empty(), "customerId", "must not be empty");
    faults.require(!order.items.is_empty(), "items", "must not be empty");
    for (index, item) in order.items.iter().enumerate() {
        let mut require =
            |holds, field, what| faults.require(holds, &format!("items[{index}].{field}"), what);
        require(!item.product_id.trim().is_empty(), "productId", "must not be empty");
        require(item.quantity >= 1, "quantity", "must be at least 1");
        require(item.unit_price >= 0.0, "unitPrice", "must not be negative");
    }
}

/// Ships an order. The worker then issues its invoice.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.ship", reply = Order, error = OrderError)]
pub(crate) struct ShipOrder {
    pub(crate) id: Uuid,
}

/// Returns one order.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = OrderError)]
pub(crate) struct GetOrder {
    pub(crate) id: Uuid,
}

/// Returns the orders of a customer, the newest last.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.of-customer", reply = Vec<Order>)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GetCustomerOrders {
    pub(crate) customer_id: String,
}

/// The reasons for which a command or a query is rejected.
#[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum OrderError {
    #[error("there is no order {0}")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound(Uuid),
    #[error("order {0} is shipped already")]
    #[rejection(code = "order.shipped")]
    AlreadyShipped(Uuid),
}
