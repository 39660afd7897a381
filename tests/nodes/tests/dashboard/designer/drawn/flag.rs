//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| flag::FlagService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "flag.run", error = FlagError)]
pub(crate) struct RunFlag {
    pub(crate) insured: bool,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum FlagError {
    #[error("another system has refused a step")]
    Refused,
    #[error("not insured")]
    NotInsured,
}

#[derive(Default)]
pub(crate) struct FlagService {}

#[service]
impl FlagService {
    async fn run(&self, cmd: RunFlag, saga: &Saga) -> Answer<(), FlagError> {
        if cmd.insured {
            saga.sleep(Duration::from_secs(1)).named("pause").await;
        } else {
            return Err(FlagError::NotInsured.into());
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
        let command = RunFlag { insured: true };
        given()
            .when_saga(FlagService::default, command)
            .with_every_fault()
            .report_to("target/flag.faults.json")
            .then_each(|_| ());
    }

    #[test]
    fn survives_every_fault_without_flags_and_events() {
        let command = RunFlag { insured: false };
        given()
            .when_saga(FlagService::default, command)
            .with_every_fault()
            .report_to("target/flag.otherwise.faults.json")
            .then_each(|_| ());
    }
}
