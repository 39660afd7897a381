//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| all::AllService::default())`.

use std::time::Duration;

use catga::prelude::*;
use futures_util::future::try_join3;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "all.run", error = AllError)]
pub(crate) struct RunAll {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum AllError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct AllService {}

#[service]
impl AllService {
    async fn run(&self, _cmd: RunAll, saga: &Saga) -> Answer<(), AllError> {
        let pause = async {
            saga.sleep(Duration::from_secs(1)).named("pause").await;
            let ask_id = saga.id("ask");
            saga.run("ask", || self.ask(ask_id)).await?;
            Answer::<(), AllError>::Ok(())
        };
        let lane = async {
            saga.keep();
            Answer::<(), AllError>::Ok(())
        };
        let lane_2 = async { Answer::<(), AllError>::Ok(()) };
        try_join3(pause, lane, lane_2).await?;
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl AllService {
    async fn ask(&self, _id: Uuid) -> Answer<(), AllError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunAll {};
        given()
            .when_saga(AllService::default, command)
            .with_rejection("ask", AllError::Refused)
            .with_every_fault()
            .report_to("target/all.faults.json")
            .then_each(|_| ());
    }
}
