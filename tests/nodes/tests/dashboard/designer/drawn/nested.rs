//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| nested::NestedService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "nested.run", error = NestedError, check = check_lists)]
pub(crate) struct RunNested {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
    pub(crate) rooms: Vec<String>,
    pub(crate) days: Vec<String>,
}

/// A saga pauses at 10,000 steps, so longer lists need `saga.again`.
fn check_lists(cmd: &RunNested, faults: &mut FieldFaults) {
    faults.require(cmd.rooms.len() <= 50, "rooms", "must have at most 50 items");
    faults.require(cmd.days.len() <= 50, "days", "must have at most 50 items");
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum NestedError {
    #[error("another system has refused a step")]
    Refused,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "nested.cleaned", stream = Nested, key = key)]
pub(crate) struct Cleaned {
    pub(crate) key: String,
}

#[derive(Clone, Default)]
pub(crate) struct Nested;

#[aggregate(name = "nested")]
impl Nested {
    fn cleaned(&mut self, _event: &Cleaned) {}
}

#[derive(Default)]
pub(crate) struct NestedService {}

#[service]
impl NestedService {
    async fn run(&self, cmd: RunNested, saga: &Saga) -> Answer<(), NestedError> {
        for (turn, _item) in (0_u32..).zip(&cmd.days) {
            for (turn2, _item2) in (0_u32..).zip(&cmd.rooms) {
                saga.next::<Cleaned>(&cmd.key)
                    .named(&("cleaned", turn, turn2))
                    .within(Duration::from_mins(1))
                    .await?;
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
        let command = RunNested {
            key: "test".into(),
            rooms: vec!["a".into(), "a".into()],
            days: vec!["a".into(), "a".into()],
        };
        given()
            .when_saga(NestedService::default, command)
            .publish_after(Duration::from_millis(10), Cleaned { key: "test".into() })
            .publish_after(Duration::from_millis(10), Cleaned { key: "test".into() })
            .publish_after(Duration::from_millis(10), Cleaned { key: "test".into() })
            .publish_after(Duration::from_millis(10), Cleaned { key: "test".into() })
            .with_every_fault()
            .report_to("target/nested.faults.json")
            .then_each(|_| ());
    }
}
