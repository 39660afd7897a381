//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| each::EachService::default())`.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "each.run", error = EachError)]
pub(crate) struct RunEach {
    pub(crate) seats: Vec<String>,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum EachError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Default)]
pub(crate) struct EachService {}

#[service]
impl EachService {
    async fn run(&self, cmd: RunEach, saga: &Saga) -> Answer<(), EachError> {
        for item in &cmd.seats {
            let ask_id = saga.id(&("ask", item));
            saga.run(&("ask", item), || self.ask(ask_id)).await?;
        }
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl EachService {
    async fn ask(&self, _id: Uuid) -> Answer<(), EachError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catga_testkit::given;

    use super::*;

    #[test]
    fn survives_every_fault() {
        let command = RunEach { seats: vec!["a".into(), "b".into()] };
        given()
            .when_saga(EachService::default, command)
            .with_rejection("ask/a", EachError::Refused)
            .with_every_fault()
            .report_to("target/each.faults.json")
            .then_each(|_| ());
    }
}
