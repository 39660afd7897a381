//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| condition::ConditionService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "condition.run", error = ConditionError)]
pub(crate) struct RunCondition {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum ConditionError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct ConditionService {}

#[service]
impl ConditionService {
    async fn run(&self, _cmd: RunCondition, saga: &Saga) -> Answer<(), ConditionError> {
        if saga.now() == saga.began() {
            saga.sleep(Duration::from_secs(1)).named("pause").await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunCondition {};
        given()
            .when_saga(ConditionService::default, command)
            .with_every_fault()
            .report_to("target/condition.faults.json")
            .then_each(|_| ());
    }
}
