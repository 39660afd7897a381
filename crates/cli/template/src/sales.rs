//! A projection that sums up all orders, and the query that reads it.
//!
//! Each node keeps a projection in memory, so this one has only sums. A list of orders comes from an index, as in
//! `queries.rs`.

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use crate::order::{Cancelled, Created, Paid};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Sales {
    /// The orders that are not cancelled.
    pub(crate) orders: u64,
    /// What was paid for them.
    pub(crate) cents: u64,
}

// Raise the version when you change a method, so that the nodes compute the projection again from all events.
#[projection(name = "sales", version = 1)]
impl Sales {
    fn created(&mut self, _event: &Created) {
        self.orders += 1;
    }

    fn paid(&mut self, event: &Paid) {
        self.cents += u64::from(event.cents);
    }

    fn cancelled(&mut self, event: &Cancelled) {
        self.orders -= 1;
        self.cents -= u64::from(event.refund_cents);
    }
}

/// Returns the sums of all orders.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "sales.get", reply = Sales)]
pub(crate) struct GetSales {}

/// The service that answers `GetSales`.
pub(crate) struct Reports {
    /// Reads this node's copy of the projection.
    pub(crate) sales: View<Sales>,
}

#[service]
impl Reports {
    async fn sales(&self, _query: GetSales) -> Answer<Sales> {
        Ok(self.sales.read(Sales::clone)?)
    }
}
