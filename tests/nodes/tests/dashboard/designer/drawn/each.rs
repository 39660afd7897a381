//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| each::EachService::default())`.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "each.run", error = EachError, check = check_lists)]
pub(crate) struct RunEach {
    pub(crate) seats: Vec<String>,
}

/// A saga pauses at 10,000 steps, so longer lists need `saga.again`.
fn check_lists(cmd: &RunEach, faults: &mut FieldFaults) {
    faults.require(cmd.seats.len() <= 1000, "seats", "must have at most 1000 items");
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum EachError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct EachService {}

#[service]
impl EachService {
    async fn run(&self, cmd: RunEach, saga: &Saga) -> Answer<(), EachError> {
        for (turn, _item) in (0_u32..).zip(&cmd.seats) {
            let ask_id = saga.id(&("ask", turn));
            saga.run(&("ask", turn), || self.ask(ask_id)).await?;
        }
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl EachService {
    async fn ask(&self, _id: Uuid) -> Answer<(), EachError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunEach { seats: vec!["a".into(), "a".into()] };
        given()
            .when_saga(EachService::default, command)
            .with_rejection("ask/0", EachError::Refused)
            .with_every_fault()
            .report_to("target/each.faults.json")
            .then_each(|_| ());
    }
}
