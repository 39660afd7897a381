//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| reject::RejectService::default())`.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "reject.run", error = RejectError)]
pub(crate) struct RunReject {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum RejectError {
    #[error("another system has refused a step")]
    Refused,
    #[error("closed")]
    Closed,
}

#[derive(Default)]
pub(crate) struct RejectService {}

#[service]
impl RejectService {
    async fn run(&self, _cmd: RunReject, _saga: &Saga) -> Answer<(), RejectError> {
        Err(RejectError::Closed.into())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunReject {};
        given()
            .when_saga(RejectService::default, command)
            .with_every_fault()
            .report_to("target/reject.faults.json")
            .then_each(|_| ());
    }
}
