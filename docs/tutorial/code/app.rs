//! The services of a node, and its HTTP routes.

use catga::Builder;
use catga::http::{Routes, post};

use crate::api::{ReleaseSeat, TakeSeat};
use crate::seats::Seats;

pub fn services(builder: Builder) -> Builder {
    builder.service(|_| Seats)
}

pub fn routes() -> Routes {
    Routes::new("Tickets")
        .route("/seats/{seat}/take", post::<TakeSeat>())
        .route("/seats/{seat}/release", post::<ReleaseSeat>())
}
