use std::any::{TypeId, type_name};
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::{
    Aggregate, AlikeVariants, Decryption, Event, EventVisitor, FoldError, Format, KeyType,
    RecordedEvent, Schema, Shape, Stream, StreamEvent, StreamName, StreamPlace, Tag, next_past,
};

/// The stream and the tags of an event.
type Place = (StreamName, Vec<Tag>);

/// The names of an [`Event`] in the history and in the program.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventIdentity {
    /// Its name, its version and its category, if it declares one.
    pub stored: (&'static str, u32, Option<&'static str>),
    pub rust_name: &'static str,
}

impl EventIdentity {
    pub fn of<E: Event>() -> Self {
        let stored = (E::NAME, E::VERSION, E::CATEGORIES.first().copied());
        Self { stored, rust_name: type_name::<E>() }
    }
}

/// A type-erased [`Event`], which the runtime compares with recorded events.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct EventShape {
    pub id: TypeId,
    pub identity: EventIdentity,
    pub name: &'static str,
    pub version: u32,
    pub names: &'static [&'static str],
    pub categories: &'static [&'static str],
    pub tags: &'static [&'static str],
    /// [`RecordedEvent::is`] for this type.
    pub is: fn(&RecordedEvent) -> bool,
    /// [`RecordedEvent::has_name_of`] for this type.
    pub has_name: fn(&RecordedEvent) -> bool,
    /// Decodes an event, and drops it.
    pub read: fn(&RecordedEvent) -> Result<(), FoldError>,
    /// The stored ids of the people whose data is in an event.
    pub people: fn(&RecordedEvent) -> BTreeSet<Arc<str>>,
    /// Where an aggregate accepts it, if the shape is from the folds of that aggregate.
    pub place: Option<StreamPlace>,
    pub schema: Schema,
    /// Its past schemas, without those of a hand-written [`Event::past`].
    pub past: &'static [Schema],
    /// True if it has a past schema with this name and version.
    pub has_past: fn(&str, u32) -> bool,
    pub key_fields: fn() -> Vec<(&'static str, KeyType)>,
    /// Where it would record an event of its name; none if it does not decode it.
    pub place_of: fn(&RecordedEvent) -> Option<Place>,
    /// The category and the Rust type of its stream, if an aggregate folds it.
    pub stream: Option<(&'static str, &'static str)>,
    pub alike_variants: fn() -> Option<AlikeVariants>,
}

impl EventShape {
    pub fn of<E: Event>() -> Self {
        Self {
            id: TypeId::of::<E>(),
            identity: EventIdentity::of::<E>(),
            name: E::NAME,
            version: E::VERSION,
            names: E::NAMES,
            categories: E::CATEGORIES,
            tags: E::TAG_NAMES,
            is: RecordedEvent::is::<E>,
            has_name: RecordedEvent::has_name_of::<E>,
            read: |event| event.decode::<E>().map(drop),
            people: people_in::<E>,
            place: None,
            schema: Schema::of_event::<E>(),
            past: E::PAST_SCHEMAS,
            has_past: |name, version| E::past(name, version).is_some(),
            key_fields: E::key_fields,
            place_of: |event| {
                if !event.has_name_of::<E>() {
                    return None;
                }
                let event = event.decode_known_fields::<E>().ok()?;
                let mut tags = Vec::new();
                event.tags(&mut tags);
                Some((event.stream()?, tags))
            },
            stream: None,
            alike_variants: AlikeVariants::known_of::<E>,
        }
    }

    pub fn of_stream_event<E: StreamEvent>() -> Self {
        let stream = Some((E::Stream::CATEGORY, type_name::<E::Stream>()));
        Self { stream, ..Self::of::<E>() }
    }

    /// The schema that [`RecordedEvent::decode`] tries first for an event with this name and version. None if there is
    /// none, or its upcaster is hand-written.
    pub fn schema_for(&self, name: &str, version: u32) -> Option<Schema> {
        let past = |version| (self.has_past)(name, version).then_some(version);
        if let Some(version) = past(version).or_else(|| next_past(version, self.version, past)) {
            return self
                .past
                .iter()
                .find(|past| past.name == name && past.version == version)
                .copied();
        }
        (name == self.name && version <= self.version).then_some(self.schema)
    }

    /// The schema that reads the events with this name and version that were `written` in that shape.
    pub fn schema_for_shape(&self, name: &str, version: u32, written: &Shape) -> Option<Schema> {
        self.schema_unless(name, version, &|first| first.refuses_all(written))
    }

    /// The schema that reads `event`.
    pub fn schema_of(&self, event: &RecordedEvent) -> Option<Schema> {
        self.schema_unless(&event.name, event.schema, &|first| (first.refuses)(&event.payload))
    }

    /// The current type reads a version without a past schema of its own, if the next past schema `refuses` it.
    fn schema_unless(
        &self,
        name: &str,
        version: u32,
        refuses: &dyn Fn(&Schema) -> bool,
    ) -> Option<Schema> {
        let first = self.schema_for(name, version)?;
        let is_left = first.version != version && name == self.name && refuses(&first);
        Some(if is_left { self.schema } else { first })
    }

    /// Fails if this type would drop a value of `event`. The text continues words that name the event, and ends with
    /// the remedy.
    pub fn check_whole(&self, event: &RecordedEvent) -> Result<(), String> {
        let Some(schema) = self.schema_of(event) else { return Ok(()) };
        let Some(path) = schema.unread_or_merged(&event.payload) else { return Ok(()) };
        let place = if schema.name == self.name && schema.version == self.version {
            "that type".to_owned()
        } else {
            format!("its `#[past(name = \"{}\", version = {})]`", schema.name, schema.version)
        };
        Err(format!(
            "has a value in `{path}`, which `{}` would drop; run a release that reads it, or if the value is not \
             needed, add `retired = [\"{path}\"]` to {place}",
            self.identity.rust_name
        ))
    }

    pub fn folded_by<A: Aggregate>() -> Vec<Self> {
        let mut shapes = Vec::new();
        A::visit_events(&mut shapes);
        shapes
    }
}

impl EventVisitor for Vec<EventShape> {
    fn visit<E: StreamEvent>(&mut self, place: StreamPlace) {
        self.push(EventShape { place: Some(place), ..EventShape::of_stream_event::<E>() });
    }
}

/// Serializes the event, since only that shows whose personal data it has.
fn people_in<E: Event>(event: &RecordedEvent) -> BTreeSet<Arc<str>> {
    let mut decryption = Decryption::default();
    if let Ok(event) = event.decode_known_fields::<E>() {
        _ = decryption.serialize(|| E::Format::encode(&event, &mut Vec::new()));
    }
    decryption.missing()
}
