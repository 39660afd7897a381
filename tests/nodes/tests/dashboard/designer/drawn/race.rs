//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| race::RaceService::default())`.

use std::time::Duration;

use catga::prelude::*;
use futures_util::future::{Either, select};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "race.run", error = RaceError)]
pub(crate) struct RunRace {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum RaceError {
    #[error("another system has refused a step")]
    Refused,
    #[error("too slow")]
    TooSlow,
}

#[derive(Default)]
pub(crate) struct RaceService {}

#[service]
impl RaceService {
    async fn run(&self, _cmd: RunRace, saga: &Saga) -> Answer<(), RaceError> {
        let ask_id = saga.id("ask");
        let ask = saga.run("ask", || self.ask(ask_id));
        let term = saga.sleep(Duration::from_mins(1)).named("term");
        match select(ask, term).await {
            Either::Left((result, _)) => {
                result?;
            }
            Either::Right(_) => return Err(RaceError::TooSlow.into()),
        }
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl RaceService {
    async fn ask(&self, _id: Uuid) -> Answer<(), RaceError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunRace {};
        given()
            .when_saga(RaceService::default, command)
            .with_rejection("ask", RaceError::Refused)
            .with_every_fault()
            .report_to("target/race.faults.json")
            .then_each(|_| ());
    }
}
