//! Reads a recorded event with the types of a program, without running the methods that fold it.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_vocabulary::{
    Boundary, EventShape, FoldError, LinkedAggregate, RecordedEvent, StreamName, StreamPlace,
    panic_message,
};

/// Some types of events and aggregates.
#[derive(Clone, Debug, Default)]
pub(super) struct EventTypes {
    /// The types by each of their present and past names.
    events: BTreeMap<&'static str, Vec<EventShape>>,
    /// The events of each aggregate, by the category of its streams.
    aggregates: BTreeMap<String, Vec<Vec<EventShape>>>,
}

impl EventTypes {
    pub(super) fn add_event(&mut self, shape: EventShape) {
        for name in shape.names {
            let types = self.events.entry(name).or_default();
            if types.iter().all(|known| known.id != shape.id) {
                types.push(shape);
            }
        }
    }

    pub(super) fn add_aggregate(&mut self, aggregate: LinkedAggregate) {
        let folds = (aggregate.events)();
        for shape in &folds {
            self.add_event(*shape);
        }
        // Escaped, as in the names of streams.
        let category = StreamName::new(aggregate.category, "").category().to_owned();
        self.aggregates.entry(category).or_default().push(folds);
    }

    pub(super) fn has_aggregate(&self, category: &str) -> bool {
        self.aggregates.contains_key(category)
    }

    pub(super) fn has_event(&self, name: &str) -> bool {
        self.events.contains_key(name)
    }

    /// The result of each type that reads `event`. With `must_be_whole`, a type fails if it would drop a value.
    pub(super) fn read(
        &self,
        event: &RecordedEvent,
        must_be_whole: bool,
    ) -> Vec<Result<(), String>> {
        let read_one = |shape: &EventShape| {
            decode(shape, event)?;
            if must_be_whole { check_whole(shape, event) } else { Ok(()) }
        };
        self.types_of(event).map(read_one).collect()
    }

    /// The result of each aggregate of the stream of `event`.
    pub(super) fn fold(&self, event: &RecordedEvent) -> Vec<Result<(), String>> {
        let aggregates = self.aggregates.get(event.meta.stream.category()).into_iter().flatten();
        aggregates.map(|folds| check_place(folds, event)).collect()
    }

    /// The stored ids of the people whose data is in `event`; none if it is unreadable.
    pub(super) fn people_in(&self, event: &RecordedEvent) -> BTreeSet<Arc<str>> {
        let people_of =
            |shape: &EventShape| catch_unwind(AssertUnwindSafe(|| (shape.people)(event)));
        self.types_of(event).flat_map(|shape| people_of(shape).unwrap_or_default()).collect()
    }

    fn types_of<'a>(&'a self, event: &'a RecordedEvent) -> impl Iterator<Item = &'a EventShape> {
        self.events.get(&*event.name).into_iter().flatten().filter(move |shape| (shape.is)(event))
    }
}

/// Decodes the event. The program's code that upcasts it may panic.
fn decode(shape: &EventShape, event: &RecordedEvent) -> Result<(), String> {
    match catch_unwind(AssertUnwindSafe(|| (shape.read)(event))) {
        Ok(read) => read.map_err(|error| error.reason().to_owned()),
        Err(panic) => Err(format!("reading it panics: {}", panic_message(&*panic))),
    }
}

/// Fails if the type would drop a value of the event.
fn check_whole(shape: &EventShape, event: &RecordedEvent) -> Result<(), String> {
    let Some(schema) = shape.schema_for(&event.name, event.schema) else { return Ok(()) };
    let Some(path) = schema.unread(&event.payload) else { return Ok(()) };
    let place = if schema.name == shape.name && schema.version == shape.version {
        "its event".to_owned()
    } else {
        format!("its `#[past(name = \"{}\", version = {})]`", schema.name, schema.version)
    };
    let stored_name = path.rsplit('.').next().unwrap_or(&path);
    Err(format!(
        "its type would drop the value of `{path}`; if a later release has added it, run that one. If it is renamed, \
         keep its stored name with `#[serde(rename = \"{stored_name}\")]`. If it is removed, add \
         `retired = [\"{path}\"]` to {place}"
    ))
}

/// Checks that the aggregate with these `folds` accepts `event` at its place in the stream.
fn check_place(folds: &[EventShape], event: &RecordedEvent) -> Result<(), String> {
    let name = &event.name;
    let meta = &event.meta;
    let begins_again = event.boundary() == Some(Boundary::BeginAgain);
    let mut has_state = meta.version > 1 && !begins_again;
    let mut is_folded = false;
    for shape in folds.iter().filter(|shape| (shape.has_name)(event)) {
        if !(shape.is)(event) {
            decode(shape, event)?;
        }
        let misplaced = match shape.place {
            Some(StreamPlace::First) if has_state => Some(FoldError::not_again(name, meta)),
            Some(StreamPlace::Later) if !has_state => Some(FoldError::not_first(name, meta)),
            _ => None,
        };
        if let Some(error) = misplaced {
            return Err(error.reason().to_owned());
        }
        has_state = true;
        is_folded = true;
    }
    if is_folded { Ok(()) } else { Err(FoldError::unknown(event).reason().to_owned()) }
}
