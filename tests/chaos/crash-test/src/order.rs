use catga::Uuid;
use serde::{Deserialize, Serialize};

/// An order, as clients of the order service see it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// Its id.
    pub order_id: Uuid,
    /// Its state.
    pub status: OrderStatus,
    /// The product.
    pub product_id: String,
    /// The quantity of the product.
    pub quantity: u32,
    /// The customer.
    pub customer_id: String,
    /// When it was placed.
    pub created_at: String,
}

/// The state of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OrderStatus {
    /// It was placed.
    Created,
    /// It was cancelled.
    Cancelled,
}

/// The body of a request that places an order.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NewOrder<'a> {
    pub(super) product_id: &'a str,
    pub(super) quantity: u32,
    pub(super) customer_id: &'a str,
}

/// The orders of a customer, the newest last.
#[derive(Debug, Deserialize)]
pub(super) struct CustomerOrders {
    pub(super) orders: Vec<Order>,
}
