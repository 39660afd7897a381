//! The types that are the same in both releases.

use catga::prelude::*;
use utoipa::ToSchema;

use crate::Order;

#[derive(
    Id, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(transparent)]
pub(crate) struct OrderId(Uuid);

/// A saga whose steps differ between the releases. It cancels its order once the order `behind` is cancelled.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.lend", reply = Order, error = OrderError)]
pub(crate) struct LendOrder {
    pub(crate) quantity: u32,
    pub(crate) behind: OrderId,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GetOrder {
    pub(crate) order_id: OrderId,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum OrderError {
    #[error("there is no order {0}")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound(OrderId),
}
