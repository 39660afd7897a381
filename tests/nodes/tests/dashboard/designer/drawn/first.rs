//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| first::FirstService::default())`.

use std::time::Duration;

use catga::prelude::*;
use futures_util::future::{Either, select};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "first.run", error = FirstError)]
pub(crate) struct RunFirst {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum FirstError {
    #[error("another system has refused a step")]
    Refused,
    #[error("no {{way}}")]
    NoWay,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "first.yes", stream = First, key = key)]
pub(crate) struct Yes {
    pub(crate) key: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "first.no", stream = First, key = key)]
pub(crate) struct No {
    pub(crate) key: String,
}

#[derive(Clone, Default)]
pub(crate) struct First;

#[aggregate(name = "first")]
impl First {
    fn yes(&mut self, _event: &Yes) {}

    fn no(&mut self, _event: &No) {}
}

#[derive(Default)]
pub(crate) struct FirstService {}

#[service]
impl FirstService {
    async fn run(&self, cmd: RunFirst, saga: &Saga) -> Answer<(), FirstError> {
        let yes = saga.next::<Yes>(&cmd.key).named("yes");
        let no = saga.next::<No>(&cmd.key).named("no");
        match select(yes, no).await {
            Either::Left((result, loser)) => {
                drop(loser);
                result?;
                saga.sleep(Duration::from_secs(1)).named("pause").await;
            }
            Either::Right((result, _)) => {
                result?;
                return Err(FirstError::NoWay.into());
            }
        }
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
        let command = RunFirst { key: "test".into() };
        given()
            .when_saga(FirstService::default, command)
            .publish_after(Duration::from_millis(10), Yes { key: "test".into() })
            .with_every_fault()
            .report_to("target/first.faults.json")
            .then_each(|_| ());
    }

    #[test]
    fn survives_every_fault_without_flags_and_events() {
        let command = RunFirst { key: "test".into() };
        given()
            .when_saga(FirstService::default, command)
            .publish_after(Duration::from_millis(10), No { key: "test".into() })
            .with_every_fault()
            .report_to("target/first.otherwise.faults.json")
            .then_each(|_| ());
    }
}
