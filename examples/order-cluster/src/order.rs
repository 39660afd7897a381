//! The id and the events of an order, the aggregate `Order` that these events add up to, and the rejections.

use catga::prelude::*;
use utoipa::ToSchema;

/// The id of an order.
#[derive(
    Id, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(transparent)]
pub struct OrderId(Uuid);

/// An order was placed.
#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order_id, tag = customer_id)]
pub struct OrderCreated {
    /// The id of the new order.
    pub order_id: OrderId,
    /// The product that was ordered.
    pub product_id: String,
    /// The number of pieces.
    pub quantity: u32,
    /// The customer.
    pub customer_id: String,
}

/// An order was cancelled.
#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order_id)]
pub struct OrderCancelled {
    /// The id of the order.
    pub order_id: OrderId,
    /// Why the order was cancelled.
    pub reason: String,
}

/// The state of one order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// Its id.
    pub order_id: OrderId,
    /// The status.
    pub status: Status,
    /// What was ordered.
    #[schema(example = "PROD-001")]
    pub product_id: String,
    /// How many of it.
    #[schema(example = 2)]
    pub quantity: u32,
    /// The customer.
    #[schema(example = "CUST-001")]
    pub customer_id: String,
    /// When.
    #[schema(value_type = String, format = DateTime)]
    pub created_at: Timestamp,
}

/// The status of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It was placed.
    Created,
    /// It was cancelled.
    Cancelled,
}

#[aggregate(name = "order")]
impl Order {
    /// Creates the order from its first event.
    pub fn created(event: &OrderCreated, meta: &EventMeta) -> Self {
        Self {
            order_id: event.order_id,
            status: Status::Created,
            product_id: event.product_id.clone(),
            quantity: event.quantity,
            customer_id: event.customer_id.clone(),
            created_at: meta.at,
        }
    }

    /// Marks the order as cancelled. The reason stays only in the event.
    pub fn cancelled(&mut self, _event: &OrderCancelled) {
        self.status = Status::Cancelled;
    }

    /// Lists the orders of each customer, the oldest first.
    #[index]
    pub fn customer(&self) -> &str {
        &self.customer_id
    }
}

impl Order {
    /// Fails if the order was cancelled.
    pub fn ensure_open(&self) -> Result<(), OrderError> {
        match self.status {
            Status::Created => Ok(()),
            Status::Cancelled => Err(OrderError::AlreadyCancelled(self.order_id)),
        }
    }
}

/// The rejections of the order service.
#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub enum OrderError {
    /// There is no such order.
    #[error("there is no order {0}")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound(OrderId),
    /// The customer has never ordered.
    #[error("customer {0} has no orders")]
    #[rejection(code = "order.no-customer", kind = NotFound)]
    NoCustomer(String),
    /// The order is already cancelled.
    #[error("order {0} is cancelled already")]
    #[rejection(code = "order.cancelled")]
    AlreadyCancelled(OrderId),
}
