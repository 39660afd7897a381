//! The queries that read one order, or list orders by an index.

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Page, Paged, States};

use crate::order::{Order, Status};
use crate::shop::OrderError;

/// Returns one order.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = OrderError)]
pub(crate) struct GetOrder {
    pub(crate) order: u64,
}

/// Returns a page of the orders that have one status, the newest first.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.list", reply = Paged<Order>)]
pub(crate) struct ListOrders {
    pub(crate) status: Status,
    /// Adds the parameters `limit` and `after`, which is the `next` of the previous page.
    #[serde(flatten)]
    pub(crate) page: Page,
}

/// The service that answers `GetOrder` and `ListOrders`.
pub(crate) struct Queries {
    /// Reads the current states of the orders on this node.
    pub(crate) orders: States<Order>,
}

#[service]
impl Queries {
    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        let order = self.orders.get(&query.order).await?;
        Ok(order.ok_or(OrderError::NotFound(query.order))?)
    }

    async fn list(&self, query: ListOrders) -> Answer<Paged<Order>> {
        let newest_first = self.orders.by(Order::STATUS).is(query.status).rev();
        Ok(newest_first.page(&query.page).await?)
    }
}
