//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| keep::KeepService::default())`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "keep.run", error = KeepError)]
pub(crate) struct RunKeep {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum KeepError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "keep.recall")]
struct Recall {
    id: Uuid,
}

#[derive(Default)]
pub(crate) struct KeepService {
    fakes: Fakes,
}

#[service]
impl KeepService {
    async fn run(&self, _cmd: RunKeep, saga: &Saga) -> Answer<(), KeepError> {
        let send_id = saga.id("send");
        saga.run("send", || self.send(send_id)).compensate(Recall { id: send_id }).await?;
        saga.keep();
        saga.sleep(Duration::from_secs(1)).named("pause").await;
        Ok(())
    }

    async fn recall(&self, cmd: Recall) -> Answer<()> {
        self.fakes.undo(cmd.id);
        Ok(())
    }
}

// Replace these fakes by calls that pass `id` as their idempotency key.
impl KeepService {
    async fn send(&self, id: Uuid) -> Answer<(), KeepError> {
        self.fakes.apply(id, "send");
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

    fn leaves_nothing_if_it_fails(end: &SagaEnd<KeepService, RunKeep>) {
        let fakes = end.service().fakes.0.lock().expect("no fake panics");
        let left: Vec<_> = fakes.values().flatten().filter(|it| !end.is_kept(it)).collect();
        assert!(end.answer().is_ok() || left.is_empty(), "not compensated: {left:?}");
    }

    #[test]
    fn survives_every_fault() {
        let command = RunKeep {};
        given()
            .when_saga(KeepService::default, command)
            .with_rejection("send", KeepError::Refused)
            .with_every_fault()
            .report_to("target/keep.faults.json")
            .then_each(leaves_nothing_if_it_fails);
    }
}
