use catga_runtime::{HistoryCursor, Node, payload_json};
use catga_vocabulary::{
    Aggregate, Decryption, EventVisitor, Fault, FaultCode, RecordedEvent, StreamEvent, StreamPlace,
};
use serde::Serialize;

use crate::response::event_json::EventJson;

#[derive(Serialize)]
struct WithData<T> {
    #[serde(flatten)]
    event: EventJson,
    data: T,
}

/// Serializes an event of one type. Returns None for other types.
type Writer = fn(&RecordedEvent) -> Option<Result<String, Fault>>;

/// Writes the events of an aggregate as JSON, by their types: in their current shape, with personal data decrypted.
pub(crate) struct EventWriters {
    pub(super) category: &'static str,
    writers: Vec<Writer>,
}

impl EventVisitor for EventWriters {
    fn visit<E: StreamEvent>(&mut self, _: StreamPlace) {
        self.writers.push(|event| {
            let unreadable = |error| Fault::new(FaultCode::Unreadable, format!("{error}"));
            let data = event.has_name_of::<E>().then(|| event.decode::<E>().map_err(unreadable))?;
            Some(data.and_then(|data| write(event, E::NAME, data)))
        });
    }
}

impl EventWriters {
    pub(crate) fn of<A: Aggregate>() -> Self {
        let mut writers = Self { category: A::CATEGORY, writers: Vec::new() };
        A::visit_events(&mut writers);
        writers
    }

    pub(super) async fn json(&self, node: &Node, event: &RecordedEvent) -> Result<String, Fault> {
        let untyped = || write(event, &event.name, payload_json(&event.payload));
        let written =
            || self.writers.iter().find_map(|writer| writer(event)).unwrap_or_else(untyped);
        let mut decryption = Decryption::default();
        loop {
            let json = decryption.serialize(written)?;
            if !node.load_people(&mut decryption).await? {
                return Ok(json);
            }
        }
    }
}

fn write(event: &RecordedEvent, name: &str, data: impl Serialize) -> Result<String, Fault> {
    let id = HistoryCursor::from(event).to_string();
    let meta = &event.meta;
    let event =
        EventJson { id, version: meta.version, name: name.to_owned(), at: meta.at.to_string() };
    serde_json::to_string(&WithData { event, data })
        .map_err(|error| Fault::internal(format!("`{name}` cannot be written as JSON: {error}")))
}
