//! The queries for one seat and for the seating plan.

use catga::States;
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use crate::seats::Seat;

/// The hall has no more seats than this.
const SEATS_MAX: usize = 2000;

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "seat.get", reply = Seat)]
pub struct GetSeat {
    pub seat: String,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "plan.get", reply = Plan)]
pub struct GetPlan {}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Plan {
    pub taken: Vec<String>,
}

/// The service that answers both queries.
pub struct Plans {
    pub seats: States<Seat>,
}

#[service]
impl Plans {
    async fn seat(&self, query: GetSeat) -> Answer<Seat> {
        // A seat without events is free.
        let seat = self.seats.get(&query.seat).await?;
        Ok(seat.unwrap_or(Seat { name: query.seat, holder: None }))
    }

    async fn plan(&self, _query: GetPlan) -> Answer<Plan> {
        let taken = self.seats.by(Seat::TAKEN_NAME).take(SEATS_MAX).await?;
        Ok(Plan { taken: taken.into_iter().map(|seat| seat.name).collect() })
    }
}
