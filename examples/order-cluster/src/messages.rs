//! The commands and queries of the order service. These types define its HTTP API too.

use catga::prelude::*;
use utoipa::ToSchema;

use crate::order::{Order, OrderError, OrderId};

/// Places an order.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.create", reply = Order, error = OrderError, check = check_order)]
#[serde(rename_all = "camelCase")]
pub struct CreateOrder {
    /// The id of the product.
    #[schema(pattern = r"\S", example = "PROD-001")]
    pub product_id: String,
    /// The quantity, at least 1.
    #[schema(minimum = 1, example = 2)]
    pub quantity: u32,
    /// The customer.
    #[schema(pattern = r"\S", example = "CUST-001")]
    pub customer_id: String,
}

/// Validates the fields of an order before its handler runs.
pub(crate) fn check_order(order: &CreateOrder, faults: &mut FieldFaults) {
    faults.require(!order.product_id.trim().is_empty(), "productId", "must not be empty");
    faults.require(order.quantity >= 1, "quantity", "must be at least 1");
    faults.require(!order.customer_id.trim().is_empty(), "customerId", "must not be empty");
}

/// Cancels an order that is open.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.cancel", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub struct CancelOrder {
    /// Which order.
    pub order_id: OrderId,
    /// Why.
    #[schema(example = "ordered twice")]
    pub reason: String,
}

/// Returns one order.
#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub struct GetOrder {
    /// Which order.
    pub order_id: OrderId,
}

/// Returns the orders of a customer, the newest last: all up to 100,000, or a page.
#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "order.page", reply = CustomerOrders, error = OrderError, check = check_page)]
#[serde(rename_all = "camelCase")]
pub struct GetOrderPage {
    /// Whose orders.
    pub customer_id: String,
    /// The maximum number of orders: 100,000 if it is omitted or larger.
    #[schema(minimum = 1, example = 100)]
    pub limit: Option<u32>,
    /// Returns only orders older than those of the page with this `next`.
    pub before: Option<u64>,
}

fn check_page(page: &GetOrderPage, faults: &mut FieldFaults) {
    faults.require(page.limit != Some(0), "limit", "must be at least 1");
}

/// The answer to [`GetOrderPage`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CustomerOrders {
    /// Whose orders.
    pub customer_id: String,
    /// The newest last.
    pub orders: Vec<Order>,
    /// Set if there are older orders: pass it as `before` to get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

/// Returns one order of a customer.
#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get-own", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub struct GetOwnOrder {
    /// Which order.
    pub order_id: OrderId,
    /// Whose order it must be.
    pub customer_id: String,
}

/// Cancels an open order of a customer.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.cancel-own", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub struct CancelOwnOrder {
    /// Which order.
    pub order_id: OrderId,
    /// Whose order it must be.
    pub customer_id: String,
    /// Why.
    #[schema(example = "ordered twice")]
    pub reason: String,
}
