//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| saga::SagaService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "付款", error = SagaError)]
pub(crate) struct Run {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum SagaError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "saga.step", stream = SagaStream, key = key)]
pub(crate) struct Signal {
    pub(crate) key: String,
}

#[derive(Clone, Default)]
pub(crate) struct SagaStream;

#[aggregate(name = "saga")]
impl SagaStream {
    fn event(&mut self, _event: &Signal) {}
}

#[derive(Default)]
pub(crate) struct SagaService {}

#[service]
impl SagaService {
    async fn run(&self, cmd: Run, saga: &Saga) -> Answer<(), SagaError> {
        let step_id = saga.id("付款");
        saga.run("付款", || self.step(step_id)).await?;
        saga.sleep(Duration::from_secs(1)).named("a\"b\\/%\u{202e}").await;
        saga.next::<Signal>(&cmd.key).named("收款").within(Duration::from_secs(1)).await?;
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl SagaService {
    async fn step(&self, _id: Uuid) -> Answer<(), SagaError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = Run { key: "test".into() };
        given()
            .when_saga(SagaService::default, command)
            .publish_after(Duration::from_millis(10), Signal { key: "test".into() })
            .with_rejection("付款", SagaError::Refused)
            .with_every_fault()
            .report_to("target/saga.faults.json")
            .then_each(|_| ());
    }
}
