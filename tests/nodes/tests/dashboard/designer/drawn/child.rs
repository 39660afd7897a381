//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| child::ChildService::default())`.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "child.run", error = ChildError)]
pub(crate) struct RunChild {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum ChildError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "child.ship", error = ChildError)]
struct Ship {
    id: Uuid,
}

#[derive(Default)]
pub(crate) struct ChildService {}

#[service]
impl ChildService {
    async fn run(&self, _cmd: RunChild, saga: &Saga) -> Answer<(), ChildError> {
        let ship_id = saga.id("ship");
        saga.send(Ship { id: ship_id }).named("ship").await?;
        Ok(())
    }

    async fn ship(&self, cmd: Ship, saga: &Saga) -> Answer<(), ChildError> {
        saga.run("ship", || self.ship_call(cmd.id)).await
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl ChildService {
    async fn ship_call(&self, _id: Uuid) -> Answer<(), ChildError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunChild {};
        given()
            .when_saga(ChildService::default, command)
            .with_rejection("ship", ChildError::Refused)
            .with_every_fault()
            .report_to("target/child.faults.json")
            .then_each(|_| ());
    }
}
