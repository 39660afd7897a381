//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| empty::EmptyService::default())`.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "empty.run", error = EmptyError)]
pub(crate) struct RunEmpty {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum EmptyError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct EmptyService {}

#[service]
impl EmptyService {
    async fn run(&self, _cmd: RunEmpty, _saga: &Saga) -> Answer<(), EmptyError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunEmpty {};
        given()
            .when_saga(EmptyService::default, command)
            .with_every_fault()
            .report_to("target/empty.faults.json")
            .then_each(|_| ());
    }
}
