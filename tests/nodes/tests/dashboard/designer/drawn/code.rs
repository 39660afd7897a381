//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| code::CodeService::default())`.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "code.run", error = CodeError)]
pub(crate) struct RunCode {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum CodeError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct CodeService {}

#[service]
impl CodeService {
    async fn run(&self, _cmd: RunCode, saga: &Saga) -> Answer<(), CodeError> {
        let seats = 2_u32;
        saga.run("count", move || async move { Answer::<_, CodeError>::Ok(seats) }).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunCode {};
        given()
            .when_saga(CodeService::default, command)
            .with_rejection("count", CodeError::Refused)
            .with_every_fault()
            .report_to("target/code.faults.json")
            .then_each(|_| ());
    }
}
