//! Converts between JSON and the payloads of the declared types.

use std::any::TypeId;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use catga_core::sorted::VecMap;
use catga_core::{
    Aggregate, Decryption, EventMeta, EventVisitor, Fault, NewEvent, RecordedEvent, StreamEvent,
    StreamName, StreamPlace, new_event, panic_message,
};
use serde_json::value::{RawValue, to_raw_value};

use super::line::{Line, reason};
use crate::base::typed_json;

#[derive(Default)]
pub(crate) struct EventTypes {
    all: Vec<EventType>,
    /// [`Aggregate::FORGET_AFTER`] by the type of the aggregate.
    retentions: VecMap<TypeId, Option<Duration>>,
}

pub(super) struct EventType {
    id: TypeId,
    aggregate: TypeId,
    pub(super) name: &'static str,
    pub(super) version: u32,
    pub(super) place: Option<StreamPlace>,
    is: fn(&RecordedEvent) -> bool,
    is_past: fn(&str, u32) -> bool,
    read: fn(&str) -> Result<NewEvent, String>,
    write: fn(&RecordedEvent, Option<&mut Decryption>) -> Result<Written, String>,
}

/// The stream and the JSON of an event in its current schema.
type Written = (Option<StreamName>, Box<RawValue>);

impl EventVisitor for EventTypes {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add::<E>();
    }
}

impl EventTypes {
    pub(crate) fn add_folded<A: Aggregate>(&mut self) {
        A::visit_events(self);
        self.retentions.insert(TypeId::of::<A>(), A::FORGET_AFTER);
    }

    pub(crate) fn add<E: StreamEvent>(&mut self) {
        self.all.retain(|it| it.id != TypeId::of::<E>());
        self.all.push(EventType {
            id: TypeId::of::<E>(),
            aggregate: TypeId::of::<E::Stream>(),
            name: E::NAME,
            version: E::VERSION,
            place: E::place_in_stream(),
            is: RecordedEvent::is::<E>,
            is_past: |name, schema| E::past(name, schema).is_some(),
            read: |json| {
                let event: E = typed_json::decode(json.as_bytes()).map_err(|it| reason(&it))?;
                Ok(new_event(&event).map_err(|fault| fault.message().to_owned())?.0)
            },
            write: |event, decryption| {
                let event: E = event.decode().map_err(|error| error.reason().to_owned())?;
                let write = || to_raw_value(&event).map_err(|error| reason(&error));
                Ok((event.stream(), decryption.map_or_else(write, |it| it.serialize(write))?))
            },
        });
    }

    pub(super) fn forget_after(&self, of: &EventType) -> Option<Duration> {
        self.retentions.get(&of.aggregate).copied().flatten()
    }

    /// The types as which readers get `event`: several if a release has split it.
    pub(super) fn of_event(&self, event: &RecordedEvent) -> Vec<&EventType> {
        self.all.iter().filter(|it| (it.is)(event)).collect()
    }

    pub(super) fn of_line(&self, line: &Line) -> Result<&EventType, Fault> {
        let name = &*line.name;
        let schema = |of: &EventType| line.schema.unwrap_or(of.version);
        let mut found: Vec<_> =
            self.all.iter().filter(|it| it.has_schema(name, schema(it))).collect();
        if let (Some(stream), 2..) = (&line.stream, found.len()) {
            found.retain(|it| (it.is)(&recorded(name, schema(it), stream, Bytes::new())));
        }
        let why = match found[..] {
            [only] => return Ok(only),
            [] => "is no portable event in this schema",
            _ => "fits several types, so it needs its `stream` and a current schema",
        };
        let known: Vec<_> =
            self.all.iter().map(|it| format!("`{}` in schema {}", it.name, it.version)).collect();
        Err(Fault::invalid(format!(
            "`{name:.80}` {why}; the program declares {}",
            known.join(", ")
        )))
    }
}

impl EventType {
    fn has_schema(&self, name: &str, schema: u32) -> bool {
        (name, schema) == (self.name, self.version) || (self.is_past)(name, schema)
    }

    /// Reads the data of `line` as `json` has it, in which the personal data of `people` is encrypted.
    pub(super) fn read(
        &self,
        line: &Line,
        mut json: Box<RawValue>,
        mut people: Decryption,
    ) -> Result<NewEvent, Fault> {
        let schema = line.schema.unwrap_or(self.version);
        self.guarded(|| {
            if (self.is_past)(&line.name, schema) {
                // Both built-in formats decode JSON.
                let past = recorded(&line.name, schema, "", json.get().to_owned().into());
                json = (self.write)(&past, None)?.1;
            }
            let (event, is_personal) = Decryption::watch_in(|| (self.read)(json.get()));
            let event = event.map_err(with_personal_form)?;
            if !is_personal {
                return Ok(event);
            }
            let event = recorded(self.name, self.version, "", event.payload);
            let (_, json) = (self.write)(&event, Some(&mut people))?;
            if !people.missing().is_empty() {
                return Err("its personal data is encrypted; export it with `--decrypt`".to_owned());
            }
            (self.read)(json.get())
        })
    }

    pub(super) fn write(
        &self,
        event: &RecordedEvent,
        people: Option<&mut Decryption>,
    ) -> Result<Written, Fault> {
        self.guarded(|| (self.write)(event, people))
    }

    /// Runs the program's upcasts and its implementations of serde, which may panic.
    fn guarded<T>(&self, convert: impl FnOnce() -> Result<T, String>) -> Result<T, Fault> {
        catch_unwind(AssertUnwindSafe(convert))
            .unwrap_or_else(|panic| Err(format!("it panicked: {}", panic_message(&*panic))))
            .map_err(|why| Fault::invalid(format!("the data of `{}`: {why}", self.name)))
    }
}

/// Adds advice to the errors of `Personal`, which all have this word.
fn with_personal_form(why: String) -> String {
    match why.contains("encrypted") {
        true => why + r#"; write a personal field as {"person": ID, "plain": VALUE}"#,
        false => why,
    }
}

fn recorded(name: &str, schema: u32, stream: &str, payload: Bytes) -> RecordedEvent {
    let (position, at) = Default::default();
    let meta = EventMeta::new(position, StreamName::from_stored(stream), 1, at);
    RecordedEvent { name: name.into(), schema, payload, tags: [].into(), meta }
}
