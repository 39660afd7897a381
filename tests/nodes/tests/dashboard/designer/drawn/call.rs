//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| call::CallService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "call.run", error = CallError)]
pub(crate) struct RunCall {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum CallError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct CallService {}

#[service]
impl CallService {
    async fn run(&self, _cmd: RunCall, saga: &Saga) -> Answer<(), CallError> {
        let charge_id = saga.id("charge");
        saga.run("charge", || self.charge(charge_id)).within(Duration::from_secs(30)).await?;
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl CallService {
    async fn charge(&self, _id: Uuid) -> Answer<(), CallError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunCall {};
        given()
            .when_saga(CallService::default, command)
            .with_rejection("charge", CallError::Refused)
            .with_every_fault()
            .report_to("target/call.faults.json")
            .then_each(|_| ());
    }
}
