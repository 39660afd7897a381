//! A saga from Catga's designer. To run it, add its service to the builder:
//! `.service(|_| nested::NestedService::default())`.

use std::time::Duration;

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "nested.run", error = NestedError)]
pub(crate) struct RunNested {
    /// Names the stream of the events that the saga waits for.
    pub(crate) key: String,
    pub(crate) rooms: Vec<String>,
    pub(crate) days: Vec<String>,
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
        for item in &cmd.days {
            for item2 in &cmd.rooms {
                saga.next::<Cleaned>(&cmd.key)
                    .named(&("cleaned", item, item2))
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
            rooms: vec!["a".into(), "b".into()],
            days: vec!["a".into(), "b".into()],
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
