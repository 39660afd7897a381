//! Reports events and aggregates that share a name, if the node cannot prove whether they are the same.

use std::any::{TypeId, type_name};

use catga_core::sorted::{VecMap, VecSet};
use catga_core::{
    Aggregate, Event, EventShape, EventVisitor, RecordedEvent, Stream, StreamEvent, StreamName,
    StreamPlace, payload_hash,
};
use parking_lot::Mutex;

use super::alike_variants::AmbiguousTypes;
use super::moved_events::MovedEvents;
use super::renamed_fields::RenamedFields;
use super::twin_events::TwinEvents;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::command::releases::namesakes";

/// The most findings about events. Further ones show once these are corrected.
const DOUBTS_MAX: usize = 16;

/// `Stream::may_fold` of an aggregate.
type MayFold = fn(&str) -> bool;

/// The event types of a node, and their aggregates.
#[derive(Debug, Default)]
pub(crate) struct NameCollisions {
    /// By each current and former name.
    events: VecMap<&'static str, Vec<EventType>>,
    /// Those of them that declare tags.
    pub(super) tagged: VecMap<&'static str, Vec<EventShape>>,
    aggregates: Mutex<Aggregates>,
    pub(super) renamed_fields: RenamedFields,
    pub(super) moved: MovedEvents,
    /// The aggregates of the declared events, by their escaped category.
    folds: VecMap<String, Vec<MayFold>>,
    pub(crate) ambiguous: AmbiguousTypes,
    pub(crate) twins: TwinEvents,
    /// By the name, the version and the category of the event.
    doubts: Mutex<VecMap<(&'static str, u32, String), Finding>>,
}

#[derive(Debug, Default)]
struct Aggregates {
    /// By category, the Rust types that events name as their stream.
    streams: VecMap<&'static str, VecSet<&'static str>>,
    /// For each aggregate, those types of its own events. They are views of one stream.
    views: VecMap<TypeId, Vec<&'static str>>,
}

#[derive(Clone, Copy, Debug)]
struct EventType {
    id: TypeId,
    rust_name: &'static str,
    categories: &'static [&'static str],
    has_name: fn(&RecordedEvent) -> bool,
    is: fn(&RecordedEvent) -> bool,
}

impl NameCollisions {
    pub(crate) fn add<E: Event>(&mut self) {
        let id = TypeId::of::<E>();
        let rust_name = type_name::<E>();
        let categories = E::CATEGORIES;
        let has_name = RecordedEvent::has_name_of::<E>;
        let is = RecordedEvent::is::<E>;
        let event = EventType { id, rust_name, categories, has_name, is };
        self.add_type(event, EventShape::of::<E>(), E::EPHEMERAL);
    }

    fn add_type(&mut self, event: EventType, shape: EventShape, is_ephemeral: bool) {
        self.add_shape(shape, is_ephemeral);
        for name in shape.names.iter().filter(|_| !is_ephemeral) {
            let types = self.events.entry(name).or_default();
            if types.iter().all(|known| known.id != event.id) {
                types.push(event);
                if !shape.tags.is_empty() {
                    self.tagged.entry(name).or_default().push(shape);
                }
            }
        }
    }

    pub(super) fn add_shape(&self, shape: EventShape, is_ephemeral: bool) {
        if self.renamed_fields.add(shape) && !is_ephemeral {
            self.twins.add(shape.identity);
            self.ambiguous.add(shape.name, "event", (shape.alike_variants)());
        }
    }

    pub(crate) fn add_with_stream<E: StreamEvent>(&mut self) {
        self.add::<E>();
        if E::CATEGORIES.is_empty() {
            // An `Event` that is implemented by hand gets the events of its name in all streams.
            self.set_categories(TypeId::of::<E>(), const { &[E::Stream::CATEGORY] });
        }
        self.add_stream(E::Stream::CATEGORY, type_name::<E::Stream>(), E::Stream::may_fold);
    }

    fn set_categories(&mut self, event: TypeId, categories: &'static [&'static str]) {
        for it in self.events.values_mut().flatten().filter(|it| it.id == event) {
            it.categories = categories;
        }
    }

    fn add_stream(&mut self, category: &'static str, rust_name: &'static str, may_fold: MayFold) {
        let escaped = StreamName::new(category, "").category().to_owned();
        self.folds.entry(escaped).or_default().push(may_fold);
        self.aggregates.get_mut().streams.entry(category).or_default().insert(rust_name);
    }

    pub(crate) fn add_aggregate<A: Aggregate>(&mut self) {
        A::visit_events(self);
        self.add_folded(TypeId::of::<A>(), EventShape::folded_by::<A>);
    }

    /// Adds the `events` of an aggregate, unless it is known.
    pub(crate) fn add_folded(&self, aggregate: TypeId, events: fn() -> Vec<EventShape>) {
        let Aggregates { streams, views } = &mut *self.aggregates.lock();
        views.entry(aggregate).or_insert_with(|| {
            let add = |shape: EventShape| {
                self.add_shape(shape, false);
                let (category, stream) = shape.stream?;
                streams.entry(category).or_default().insert(stream);
                Some(stream)
            };
            events().into_iter().filter_map(add).collect()
        });
    }

    /// The names of the event types that are declared, or that a loaded aggregate folds.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.renamed_fields.shapes(|_| true).iter().map(|shape| shape.name).collect()
    }

    /// True if a declared event names its aggregate.
    pub(crate) fn has_aggregates(&self) -> bool {
        !self.folds.is_empty()
    }

    /// True if `event` is in a stream of such an aggregate, and neither that nor a reader knows its name.
    pub(crate) fn is_unknown(&self, event: &RecordedEvent) -> bool {
        let aggregates = self.folds.get(event.meta.stream.category());
        aggregates.is_some_and(|all| !all.iter().any(|may_fold| may_fold(&event.name)))
            && !self.events.contains_key(&*event.name)
    }

    /// A hash of the declared event types and categories.
    pub(crate) fn declared_hash(&self) -> u64 {
        let mut names: Vec<&str> = self.events.values().flatten().map(|it| it.rust_name).collect();
        names.extend(self.folds.keys().map(String::as_str));
        payload_hash(names.join(" ").as_bytes())
    }

    /// Notes each event with a field that may have been renamed.
    pub(crate) fn check_fields(&self, events: &[RecordedEvent]) {
        self.renamed_fields.check(events, |event, name, reason| self.doubt(name, event, || reason));
    }

    /// Notes each event with a known name that no type reads, or that one reads in an undeclared stream.
    pub(crate) fn check(&self, events: &[RecordedEvent]) {
        self.check_fields(events);
        for event in events {
            let Some((name, types)) = self.events.get_key_value(&*event.name) else { continue };
            let mut readers = types.iter().filter(|it| (it.is)(event)).peekable();
            let in_doubt = match readers.peek() {
                Some(_) => readers.find(|it| !event.is_in(it.categories)),
                None => types.iter().find(|it| event.is_in(it.categories)).or(types.first()),
            };
            if let Some(reader) = in_doubt {
                self.doubt(name, event, || reader.doubt(event));
            }
        }
    }

    /// True if one of `events`, which were checked, is in doubt.
    pub(crate) fn doubts_any(&self, events: &[RecordedEvent]) -> bool {
        self.doubts.lock().keys().any(|(name, version, category)| {
            let mut named = events.iter().filter(|it| *it.name == **name && it.schema == *version);
            named.any(|it| it.meta.stream.category() == category)
        })
    }

    #[cold]
    fn doubt(&self, name: &'static str, event: &RecordedEvent, reason: impl FnOnce() -> String) {
        let version = event.schema;
        let category = event.meta.stream.category();
        let (key, mut doubts) = ((name, version, category.to_owned()), self.doubts.lock());
        if doubts.len() == DOUBTS_MAX || doubts.contains_key(&key) {
            return;
        }
        let message = reason();
        tracing::warn!(target: LOG_TARGET, "{message}");
        let finding = FindingCode::EventInDoubt.finding(message).with("event", name);
        doubts.insert(key, finding.with("version", version).with("category", category));
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        let missed = self.missed_by_loads();
        let Aggregates { streams, views } = &*self.aggregates.lock();
        let shared = streams.iter().filter_map(|(category, types)| {
            let folds_all = |view: &Vec<_>| types.iter().all(|it| view.contains(it));
            (types.len() > 1 && !views.values().any(folds_all)).then(|| {
                let message = format!(
                    "the aggregates `{}` are called `{category}`, so equal keys share a stream; give each its own \
                     name, or if they are views of one stream, give their events the same `stream`",
                    Vec::from_iter(types.iter().copied()).join("` and `")
                );
                FindingCode::AggregateNameShared.finding(message).with("category", category)
            })
        });
        shared
            .chain(self.doubts.lock().values().cloned())
            .chain(missed)
            .chain(self.twins.findings())
            .chain(self.ambiguous.findings())
            .collect()
    }
}

impl EventType {
    fn doubt(&self, event: &RecordedEvent) -> String {
        let name = &event.name;
        let version = event.schema;
        let category = event.meta.stream.category();
        let if_same = match (self.has_name)(event) {
            true => format!("`past_stream = \"{category}\"`"),
            false => "a past schema of this version".to_owned(),
        };
        let (verb, if_other) = match (self.is)(event) {
            true => ("get", "name its own category in `past_stream`"),
            false => ("skip", "declare the aggregate of these events with `.aggregate::<A>()`"),
        };
        format!(
            "the readers of `{}` {verb} `{name}` version {version} in the streams `{category}`, which may be this \
             event or another; if it is the same, add {if_same}; otherwise {if_other}",
            self.rust_name
        )
    }
}

impl EventVisitor for NameCollisions {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add_with_stream::<E>();
    }
}
