//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| trip::TripService::default())`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use catga::prelude::*;
use futures_util::future::try_join;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "trip.book", error = TripError)]
pub(crate) struct BookTrip {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum TripError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "trip.refund")]
struct Refund {
    id: Uuid,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "trip.approved", stream = Trip, key = key)]
pub(crate) struct Approved {
    pub(crate) key: String,
}

#[derive(Clone, Default)]
pub(crate) struct Trip;

#[aggregate(name = "trip")]
impl Trip {
    fn approved(&mut self, _event: &Approved) {}
}

#[derive(Default)]
pub(crate) struct TripService {
    fakes: Fakes,
}

#[service]
impl TripService {
    async fn book(&self, cmd: BookTrip, saga: &Saga) -> Answer<(), TripError> {
        let charge_id = saga.id("charge");
        saga.run("charge", || self.charge(charge_id)).compensate(Refund { id: charge_id }).await?;
        let flight_id = saga.id("flight");
        let flight = saga.run("flight", || self.flight(flight_id));
        let hotel_id = saga.id("hotel");
        let hotel = saga.run("hotel", || self.hotel(hotel_id));
        try_join(flight, hotel).await?;
        saga.next::<Approved>(&cmd.key).named("approved").within(Duration::from_hours(48)).await?;
        saga.keep();
        Ok(())
    }

    async fn refund(&self, cmd: Refund) -> Answer<()> {
        self.fakes.undo(cmd.id);
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl TripService {
    async fn charge(&self, id: Uuid) -> Answer<(), TripError> {
        self.fakes.apply(id, "charge");
        Ok(())
    }

    async fn flight(&self, _id: Uuid) -> Answer<(), TripError> {
        Ok(())
    }

    async fn hotel(&self, _id: Uuid) -> Answer<(), TripError> {
        Ok(())
    }
}

/// The step that has taken effect under each id, unless it is compensated.
#[derive(Default)]
struct Fakes(Mutex<BTreeMap<Uuid, Option<&'static str>>>);

impl Fakes {
    fn apply(&self, id: Uuid, step: &'static str) {
        self.0.lock().expect("no fake panics").entry(id).or_insert(Some(step));
    }

    /// Keeps the id, so that a late request has no effect.
    fn undo(&self, id: Uuid) {
        self.0.lock().expect("no fake panics").insert(id, None);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use catga_testkit::{SagaEnd, given};

    use super::*;

    fn leaves_nothing_if_it_fails(end: &SagaEnd<TripService, BookTrip>) {
        let fakes = end.service().fakes.0.lock().expect("no fake panics");
        let left: Vec<_> = fakes.values().flatten().filter(|it| !end.is_kept(it)).collect();
        assert!(end.answer().is_ok() || left.is_empty(), "not compensated: {left:?}");
    }

    #[test]
    fn survives_every_fault() {
        let command = BookTrip { key: "test".into() };
        given()
            .when_saga(TripService::default, command)
            .publish_after(Duration::from_millis(10), Approved { key: "test".into() })
            .with_rejection("charge", TripError::Refused)
            .with_rejection("flight", TripError::Refused)
            .with_rejection("hotel", TripError::Refused)
            .with_every_fault()
            .report_to("target/trip.faults.json")
            .then_each(leaves_nothing_if_it_fails);
    }
}
