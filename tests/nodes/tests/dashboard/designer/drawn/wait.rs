//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| wait::WaitService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "wait.run", error = WaitError)]
pub(crate) struct RunWait {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum WaitError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "wait.paid", stream = Wait, key = key)]
pub(crate) struct Paid {
    pub(crate) key: String,
}

#[derive(Clone, Default)]
pub(crate) struct Wait;

#[aggregate(name = "wait")]
impl Wait {
    fn paid(&mut self, _event: &Paid) {}
}

#[derive(Default)]
pub(crate) struct WaitService {}

#[service]
impl WaitService {
    async fn run(&self, cmd: RunWait, saga: &Saga) -> Answer<(), WaitError> {
        saga.next::<Paid>(&cmd.key).named("paid").within(Duration::from_mins(2)).await?;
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
        let command = RunWait { key: "test".into() };
        given()
            .when_saga(WaitService::default, command)
            .publish_after(Duration::from_millis(10), Paid { key: "test".into() })
            .with_every_fault()
            .report_to("target/wait.faults.json")
            .then_each(|_| ());
    }
}
