//! The seating plan, and the query that reads it.

use std::collections::BTreeSet;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use crate::seats::{SeatReleased, SeatTaken};

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    pub taken: BTreeSet<String>,
}

#[projection(name = "plan", version = 1)]
impl Plan {
    fn taken(&mut self, event: &SeatTaken) {
        self.taken.insert(event.seat.clone());
    }

    fn released(&mut self, event: &SeatReleased) {
        self.taken.remove(&event.seat);
    }
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "plan.get", reply = Plan)]
pub struct GetPlan {}

/// The service that answers `GetPlan`.
pub struct Plans {
    pub plan: View<Plan>,
}

#[service]
impl Plans {
    async fn get(&self, _query: GetPlan) -> Answer<Plan> {
        Ok(self.plan.read(Plan::clone)?)
    }
}
