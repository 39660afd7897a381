//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| command::CommandService::default())`.

use std::collections::BTreeMap;
use std::sync::Mutex;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "command.run", error = CommandError)]
pub(crate) struct RunCommand {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "command.release")]
struct Release {
    id: Uuid,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "command.reserve", error = CommandError)]
struct Reserve {
    id: Uuid,
}

#[derive(Default)]
pub(crate) struct CommandService {
    fakes: Fakes,
}

#[service]
impl CommandService {
    async fn run(&self, _cmd: RunCommand, saga: &Saga) -> Answer<(), CommandError> {
        let reserve_id = saga.id("reserve");
        saga.send(Reserve { id: reserve_id })
            .named("reserve")
            .compensate(Release { id: reserve_id })
            .await?;
        Ok(())
    }

    async fn release(&self, cmd: Release) -> Answer<()> {
        self.fakes.undo(cmd.id);
        Ok(())
    }

    async fn reserve(&self, cmd: Reserve) -> Answer<(), CommandError> {
        self.fakes.apply(cmd.id, "reserve");
        Ok(())
    }
}

/// The step that has taken effect under each id, unless it is compensated.
#[derive(Default)]
struct Fakes(Mutex<BTreeMap<Uuid, Option<&'static str>>>);

impl Fakes {
    fn apply(&self, id: Uuid, step: &'static str) {
        self.0.lock().expect("no fake panics").entry(id).or_insert(Some(step));
    }

    /// Keeps the id, so that a late request has no effect.
    fn undo(&self, id: Uuid) {
        self.0.lock().expect("no fake panics").insert(id, None);
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::{SagaEnd, given};

    use super::*;

    fn leaves_nothing_if_it_fails(end: &SagaEnd<CommandService, RunCommand>) {
        let fakes = end.service().fakes.0.lock().expect("no fake panics");
        let left: Vec<_> = fakes.values().flatten().collect();
        assert!(end.answer().is_ok() || left.is_empty(), "not compensated: {left:?}");
    }

    #[test]
    fn survives_every_fault() {
        let command = RunCommand {};
        given()
            .when_saga(CommandService::default, command)
            .with_rejection("reserve", CommandError::Refused)
            .with_every_fault()
            .report_to("target/command.faults.json")
            .then_each(leaves_nothing_if_it_fails);
    }
}
