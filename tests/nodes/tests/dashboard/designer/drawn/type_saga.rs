//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| type_saga::TypeSagaService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "type.match", error = TypeSagaError)]
pub(crate) struct MatchType {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum TypeSagaError {
    #[error("another system has refused a step")]
    Refused,
    #[error("Self")]
    SelfRejection,
}

#[derive(Default)]
pub(crate) struct TypeSagaService {}

#[service]
impl TypeSagaService {
    async fn match_run(&self, _cmd: MatchType, saga: &Saga) -> Answer<(), TypeSagaError> {
        let type_id = saga.id("type");
        saga.run("type", || self.type_step(type_id)).await?;
        saga.sleep(Duration::from_secs(1)).named("1st").await;
        Err(TypeSagaError::SelfRejection.into())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl TypeSagaService {
    async fn type_step(&self, _id: Uuid) -> Answer<(), TypeSagaError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = MatchType {};
        given()
            .when_saga(TypeSagaService::default, command)
            .with_rejection("type", TypeSagaError::Refused)
            .with_every_fault()
            .report_to("target/type_saga.faults.json")
            .then_each(|_| ());
    }
}
