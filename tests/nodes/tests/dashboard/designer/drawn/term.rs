//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| term::TermService::default())`.

use std::time::Duration;

use catga::prelude::*;
use futures_util::future::{Either, select};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "term.run", error = TermError)]
pub(crate) struct RunTerm {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum TermError {
    #[error("another system has refused a step")]
    Refused,
    #[error("expired")]
    Expired,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "term.approved", stream = Term, key = key)]
pub(crate) struct Approved {
    pub(crate) key: String,
}

#[derive(Clone, Default)]
pub(crate) struct Term;

#[aggregate(name = "term")]
impl Term {
    fn approved(&mut self, _event: &Approved) {}
}

#[derive(Default)]
pub(crate) struct TermService {}

#[service]
impl TermService {
    async fn run(&self, cmd: RunTerm, saga: &Saga) -> Answer<(), TermError> {
        let approved = saga.next::<Approved>(&cmd.key).named("approved");
        let term = saga.sleep(Duration::from_mins(1)).named("term");
        match select(approved, term).await {
            Either::Left((result, _)) => {
                result?;
            }
            Either::Right(_) => return Err(TermError::Expired.into()),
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
        let command = RunTerm { key: "test".into() };
        given()
            .when_saga(TermService::default, command)
            .publish_after(Duration::from_millis(10), Approved { key: "test".into() })
            .with_every_fault()
            .report_to("target/term.faults.json")
            .then_each(|_| ());
    }

    #[test]
    fn survives_every_fault_without_flags_and_events() {
        let command = RunTerm { key: "test".into() };
        given()
            .when_saga(TermService::default, command)
            .with_every_fault()
            .report_to("target/term.otherwise.faults.json")
            .then_each(|_| ());
    }
}
