use serde::{Deserialize, Serialize};

/// Outcome of an operation, as its client knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The operation succeeded.
    Ok(Reply),
    /// The service rejected the operation. A rejection is recorded like a reply.
    #[serde(rename = "refused")]
    Rejected(Rejection),
    /// A fault that proves that this attempt had no effect.
    NotExecuted,
    /// The operation may have taken effect, may still do so, or never will.
    Unknown,
}

/// Content of a reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    /// A single order.
    Order(ReturnedOrder),
    /// The orders of a customer.
    Orders(Vec<ReturnedOrder>),
}

/// An order in a reply. The type is independent of the service's, so that it does not share its bugs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReturnedOrder {
    /// Id of the order.
    pub order_id: String,
    /// Status.
    pub status: Status,
    /// Product.
    pub product_id: String,
    /// Quantity.
    pub quantity: u32,
    /// Customer.
    pub customer_id: String,
    /// Time of creation, as in the reply.
    pub created_at: String,
}

/// Status of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Open.
    Created,
    /// Cancelled.
    Cancelled,
}

/// A rejection.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rejection {
    /// Stable error code.
    pub code: String,
    /// Description.
    pub detail: String,
}

impl Rejection {
    /// The order does not exist.
    pub const NOT_FOUND: &str = "order.not-found";
    /// The customer has no orders.
    pub const NO_CUSTOMER: &str = "order.no-customer";
    /// The order was already cancelled.
    pub const CANCELLED: &str = "order.cancelled";
}
