//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| timer::TimerService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "timer.run", error = TimerError)]
pub(crate) struct RunTimer {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum TimerError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct TimerService {}

#[service]
impl TimerService {
    async fn run(&self, _cmd: RunTimer, saga: &Saga) -> Answer<(), TimerError> {
        saga.sleep(Duration::from_secs(90)).named("pause").await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunTimer {};
        given()
            .when_saga(TimerService::default, command)
            .with_every_fault()
            .report_to("target/timer.faults.json")
            .then_each(|_| ());
    }
}
