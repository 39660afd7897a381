//! The event types that a program has declared as *portable* (they can be imported and exported), and the conversions
//! between their JSON and their recorded payloads.
//!
//! Each conversion goes through the event's Rust type. So an event import checks the data of a line as strictly as
//! serde can, and both an import and an export upcast an event from a past schema.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::{
    Aggregate, Decryption, EventMeta, EventShape, EventVisitor, Fault, NewEvent, Position,
    RecordedEvent, StreamEvent, StreamName, StreamPlace, Timestamp, new_event, panic_message,
};
use serde_json::value::{RawValue, to_raw_value};

use super::line::{Line, json_error_text};
use crate::base::typed_json;

/// The event types that the program has declared as portable.
#[derive(Default)]
pub(crate) struct EventTypes {
    all: Vec<EventType>,
    /// The [`Aggregate::FORGET_AFTER`] of each declared aggregate, by the aggregate's type.
    retentions: BTreeMap<TypeId, Option<Duration>>,
}

/// One portable event type. Its Rust type is erased, and only the function pointers still know it.
pub(super) struct EventType {
    pub(super) id: TypeId,
    pub(super) shape: fn() -> EventShape,
    /// The type of the aggregate to whose streams the event belongs.
    aggregate: TypeId,
    pub(super) name: &'static str,
    /// The version of the current schema.
    pub(super) version: u32,
    /// Where in a stream the aggregate accepts the event. `None` if the aggregate does not fold it.
    pub(super) place: Option<StreamPlace>,
    /// True if a recorded event is of this type, in the current or a past schema.
    is_type_of: fn(&RecordedEvent) -> bool,
    /// True if a name and a version are those of a past schema of this type.
    is_past_schema: fn(&str, u32) -> bool,
    /// Converts JSON in the current schema to an event that can be recorded.
    from_json: fn(&str) -> Result<NewEvent, String>,
    /// Converts a recorded event to JSON, and upcasts it if needed. If a [`Decryption`] is given, it decides how
    /// personal data is written. Otherwise that data stays encrypted.
    to_json: fn(&RecordedEvent, Option<&mut Decryption>) -> Result<EventJson, String>,
}

/// An event as JSON in its current schema, with the stream that follows from its data.
pub(super) struct EventJson {
    pub(super) stream: Option<StreamName>,
    pub(super) data: Box<RawValue>,
}

impl EventVisitor for EventTypes {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add::<E>();
    }
}

impl EventTypes {
    /// Declares all event types that the aggregate `A` folds.
    pub(crate) fn add_folded<A: Aggregate>(&mut self) {
        A::visit_events(self);
        self.retentions.insert(TypeId::of::<A>(), A::FORGET_AFTER);
    }

    /// Declares the event type `E`. A second declaration of a type replaces the first.
    pub(crate) fn add<E: StreamEvent>(&mut self) {
        self.all.retain(|declared| declared.id != TypeId::of::<E>());
        self.all.push(EventType {
            id: TypeId::of::<E>(),
            shape: EventShape::of::<E>,
            aggregate: TypeId::of::<E::Stream>(),
            name: E::NAME,
            version: E::VERSION,
            place: E::place_in_stream(),
            is_type_of: RecordedEvent::is::<E>,
            is_past_schema: |name, schema| E::past(name, schema).is_some(),
            from_json: from_json::<E>,
            to_json: to_json::<E>,
        });
    }

    /// The [`Aggregate::FORGET_AFTER`] for the streams of `event_type`. `None` if the aggregate sets no such time, or
    /// is not declared as portable.
    pub(super) fn forget_after(&self, event_type: &EventType) -> Option<Duration> {
        self.retentions.get(&event_type.aggregate).copied().flatten()
    }

    /// The portable types that `event` can be decoded as. There are several if a release has split the event's original
    /// type into several new ones.
    pub(super) fn of_event(&self, event: &RecordedEvent) -> Vec<&EventType> {
        self.all.iter().filter(|event_type| (event_type.is_type_of)(event)).collect()
    }

    /// Finds the type of the event in `line`, by its name and schema. Fails unless exactly one type fits.
    pub(super) fn of_line(&self, line: &Line) -> Result<&EventType, Fault> {
        let name = &*line.name;
        let schema_for = |event_type: &EventType| line.schema.unwrap_or(event_type.version);
        let mut candidates: Vec<_> = self
            .all
            .iter()
            .filter(|event_type| event_type.has_schema(name, schema_for(event_type)))
            .collect();

        // Events of different aggregates may share a name. The line's stream then decides.
        if candidates.len() > 1
            && let Some(stream) = &line.stream
        {
            candidates.retain(|event_type| {
                let event = stand_in_event(name, schema_for(event_type), stream, Bytes::new());
                (event_type.is_type_of)(&event)
            });
        }

        let why = match candidates[..] {
            [only] => return Ok(only),
            [] => "is no portable event in this schema",
            _ => "fits several types, so it needs its `stream` and a current schema",
        };
        let declared: Vec<_> = self
            .all
            .iter()
            .map(|event_type| format!("`{}` in schema {}", event_type.name, event_type.version))
            .collect();
        Err(Fault::invalid(format!(
            "`{name:.80}` {why}; the program declares {}",
            declared.join(", ")
        )))
    }
}

impl EventType {
    /// True if `name` and `schema` are those of the current schema of this type, or of a past one.
    fn has_schema(&self, name: &str, schema: u32) -> bool {
        let is_current = name == self.name && schema == self.version;
        is_current || (self.is_past_schema)(name, schema)
    }

    /// Converts an imported `line` to an event in the current schema.
    ///
    /// `json` replaces the line's own `data`: it is the same data with the personal values encrypted. `people` has the
    /// keys of the people to whom these values belong.
    pub(super) fn read(
        &self,
        line: &Line,
        mut json: Box<RawValue>,
        mut people: Decryption,
    ) -> Result<NewEvent, Fault> {
        let schema = line.schema.unwrap_or(self.version);
        self.catching_panics(|| {
            if (self.is_past_schema)(&line.name, schema) {
                // Only a recorded event can be upcast. The JSON can serve as its payload, because both built-in formats
                // also decode JSON.
                let past = stand_in_event(&line.name, schema, "", json.get().to_owned().into());
                json = (self.to_json)(&past, None)?.data;
            }

            let (event, has_personal_data) = Decryption::watch_in(|| (self.from_json)(json.get()));
            let event = event.map_err(with_personal_advice)?;
            if !has_personal_data {
                return Ok(event);
            }

            // The import has encrypted the personal values as untyped JSON. So convert the event to JSON and back. That
            // decrypts each value with `people`, checks it against its type, and encrypts it as a handler would.
            let event = stand_in_event(self.name, self.version, "", event.payload);
            let json = (self.to_json)(&event, Some(&mut people))?.data;
            if !people.missing().is_empty() {
                // `people` covers every value that the line gave as `plain` or `erased`. A missing person therefore
                // means that the line contained a value that was already encrypted.
                return Err("its personal data is encrypted; export it with `--decrypt`".to_owned());
            }
            (self.from_json)(json.get())
        })
    }

    /// Converts a recorded event to JSON for an export. With `people`, its personal data is decrypted.
    pub(super) fn write(
        &self,
        event: &RecordedEvent,
        people: Option<&mut Decryption>,
    ) -> Result<EventJson, Fault> {
        self.catching_panics(|| (self.to_json)(event, people))
    }

    /// Runs `convert`, and turns its error or its panic into a fault. A conversion calls the program's upcasts and
    /// serde implementations, which may panic.
    fn catching_panics<T>(&self, convert: impl FnOnce() -> Result<T, String>) -> Result<T, Fault> {
        catch_unwind(AssertUnwindSafe(convert))
            .unwrap_or_else(|panic| Err(format!("it panicked: {}", panic_message(&*panic))))
            .map_err(|why| Fault::invalid(format!("the data of `{}`: {why}", self.name)))
    }
}

/// Implements [`EventType::from_json`] for the type `E`.
fn from_json<E: StreamEvent>(json: &str) -> Result<NewEvent, String> {
    let event: E = typed_json::decode(json.as_bytes()).map_err(|error| json_error_text(&error))?;
    let (encoded, _) = new_event(&event).map_err(|fault| fault.message().to_owned())?;
    Ok(encoded)
}

/// Implements [`EventType::to_json`] for the type `E`.
fn to_json<E: StreamEvent>(
    event: &RecordedEvent,
    decryption: Option<&mut Decryption>,
) -> Result<EventJson, String> {
    let event: E = event.decode().map_err(|error| error.reason().to_owned())?;
    let stream = event.stream();
    let write = || to_raw_value(&event).map_err(|error| json_error_text(&error));
    let data = match decryption {
        Some(decryption) => decryption.serialize(write)?,
        None => write()?,
    };
    Ok(EventJson { stream, data })
}

/// If the error `why` is about a personal field, adds how to write such a field. All errors of `Personal` have the word
/// "encrypted".
fn with_personal_advice(why: String) -> String {
    if why.contains("encrypted") {
        why + r#"; write a personal field as {"person": ID, "plain": VALUE}"#
    } else {
        why
    }
}

/// Builds a fake [`RecordedEvent`] that is not in the journal. Some functions of an event type, such as its upcast,
/// accept only a recorded event.
fn stand_in_event(name: &str, schema: u32, stream: &str, payload: Bytes) -> RecordedEvent {
    let stream = StreamName::from_stored(stream);
    let meta = EventMeta::new(Position::default(), stream, 1, Timestamp::default());
    RecordedEvent { name: name.into(), schema, payload, tags: [].into(), meta }
}
