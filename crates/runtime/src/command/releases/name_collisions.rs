//! Lists the event types and aggregates of a node, and reports a name that may stand for two different things.
//!
//! A stream's *category* is the name of its aggregate, such as `order` in `order/17`. Suppose that a view reads
//! `created` in the category `order`, and the journal also has `created` in the category `invoice`. That may be the
//! same event from before the aggregate was renamed, or an unrelated event. The node cannot tell, so it reports the
//! event as *in doubt*. It also reports two aggregates that have the same name.
//!
//! The other checks of event types keep their state here too, and [`NameCollisions::findings`] collects their findings.

use std::any::{TypeId, type_name};
use std::collections::{BTreeMap, BTreeSet};

use catga_core::{
    Aggregate, Event, EventShape, EventVisitor, Offset, RecordedEvent, Stream, StreamEvent,
    StreamName, StreamPlace, payload_hash,
};
use parking_lot::Mutex;

use super::moved_events::MovedEvents;
use super::renamed_fields::RenamedFields;
use super::twin_events::TwinEvents;
use crate::{Finding, FindingCode, StartFault};

/// At most this many findings about events in doubt are kept. Further ones appear once these have been fixed.
const DOUBTS_MAX: usize = 16;

/// [`Stream::may_fold`] of an aggregate: false if the aggregate is known to fold no event with the given name.
type MayFold = fn(&str) -> bool;

/// The event types and aggregates of a node, and the state of the checks on them.
#[derive(Debug, Default)]
pub(crate) struct NameCollisions {
    /// The offset that the node had applied when it started. Events up to it may be from another release.
    pub(super) started: Offset,
    /// The declared event types, under each of their current and former names.
    events: BTreeMap<&'static str, Vec<EventType>>,
    /// The declared event types that have tags, under the same names.
    pub(super) tagged: BTreeMap<&'static str, Vec<EventShape>>,
    /// Behind a lock, since a handler may load an undeclared aggregate while the node runs.
    aggregates: Mutex<Aggregates>,
    pub(super) renamed_fields: RenamedFields,
    pub(super) moved: MovedEvents,
    /// The `may_fold` function of each aggregate that a declared event names as its `stream`. The key is the
    /// aggregate's category, escaped as in a stream name.
    folds: BTreeMap<String, Vec<MayFold>>,
    /// The declared event types that have an `untagged` enum with variants that are written alike.
    pub(crate) refused: Vec<StartFault>,
    pub(crate) twins: TwinEvents,
    /// The findings about recorded events that are in doubt.
    doubts: Mutex<BTreeMap<DoubtedEvents, Finding>>,
}

/// What the node needs to notice two aggregates with one category.
#[derive(Debug, Default)]
struct Aggregates {
    /// For each category, the names of the Rust types that events declare as their `stream`.
    stream_types: BTreeMap<&'static str, BTreeSet<&'static str>>,
    /// For each aggregate, the `stream` types of the events that it folds. Several such types may share a category if
    /// one aggregate folds the events of all of them: they then describe the same stream on purpose.
    folded_stream_types: BTreeMap<TypeId, Vec<&'static str>>,
}

/// A declared event type, without its type parameter.
#[derive(Clone, Copy, Debug)]
struct EventType {
    id: TypeId,
    rust_name: &'static str,
    /// The categories of the streams that have such events: the current one, and then past ones.
    categories: &'static [&'static str],
    /// Tests whether a recorded event has the name of this type or of one of its past schemas, in any stream.
    has_name: fn(&RecordedEvent) -> bool,
    /// Tests whether a recorded event is delivered to the readers of this type.
    reads: fn(&RecordedEvent) -> bool,
}

/// Identifies the recorded events that share one finding.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DoubtedEvents {
    name: &'static str,
    version: u32,
    category: String,
}

impl NameCollisions {
    /// Declares the event type `E`.
    pub(crate) fn add<E: Event>(&mut self) {
        let event = EventType {
            id: TypeId::of::<E>(),
            rust_name: type_name::<E>(),
            categories: E::CATEGORIES,
            has_name: RecordedEvent::has_name_of::<E>,
            reads: RecordedEvent::is::<E>,
        };
        self.add_type(event, EventShape::of::<E>(), E::EPHEMERAL);
    }

    /// The part of [`add`](Self::add) that is not generic.
    fn add_type(&mut self, event: EventType, shape: EventShape, is_ephemeral: bool) {
        if is_ephemeral {
            // An ephemeral event is never recorded, so it collides with nothing. Only add it to the list of known
            // types, which `renamed_fields` keeps.
            self.renamed_fields.add(shape);
            return;
        }

        let refusal = StartFault::alike_variants(shape.name, "event", (shape.alike_variants)());
        if let Some(refusal) = refusal
            && !self.refused.contains(&refusal)
        {
            self.refused.push(refusal);
        }

        self.add_shape(shape);
        for name in shape.names {
            let types = self.events.entry(name).or_default();
            if types.iter().all(|known| known.id != event.id) {
                types.push(event);
                if !shape.tags.is_empty() {
                    self.tagged.entry(name).or_default().push(shape);
                }
            }
        }
    }

    /// Adds an event type, if it is new, to two checks: for renamed fields, and for two types that are recorded under
    /// one name.
    pub(super) fn add_shape(&self, shape: EventShape) {
        let is_new = self.renamed_fields.add(shape);
        if is_new {
            self.twins.add(shape.identity);
        }
    }

    /// Declares the event type `E`, and the type of its stream.
    pub(crate) fn add_with_stream<E: StreamEvent>(&mut self) {
        self.add::<E>();
        if E::CATEGORIES.is_empty() {
            // An `Event` that is implemented by hand may list no categories. Its readers then get the events of its
            // name from all streams. Assume the category of its `Stream` type, so that events from other categories are
            // reported.
            self.set_categories(TypeId::of::<E>(), const { &[E::Stream::CATEGORY] });
        }
        self.add_stream(E::Stream::CATEGORY, type_name::<E::Stream>(), E::Stream::may_fold);
    }

    fn set_categories(&mut self, event: TypeId, categories: &'static [&'static str]) {
        for known in self.events.values_mut().flatten().filter(|known| known.id == event) {
            known.categories = categories;
        }
    }

    fn add_stream(&mut self, category: &'static str, rust_name: &'static str, may_fold: MayFold) {
        let escaped = StreamName::new(category, "").category().to_owned();
        self.folds.entry(escaped).or_default().push(may_fold);
        self.aggregates.get_mut().stream_types.entry(category).or_default().insert(rust_name);
    }

    /// Declares the aggregate `A`, and the events that it folds.
    pub(crate) fn add_aggregate<A: Aggregate>(&mut self) {
        A::visit_events(self);
        self.add_folded(TypeId::of::<A>(), EventShape::folded_by::<A>);
    }

    /// Adds the event types that `aggregate` folds. `events` is called only if the aggregate is new.
    pub(crate) fn add_folded(&self, aggregate: TypeId, events: fn() -> Vec<EventShape>) {
        let Aggregates { stream_types, folded_stream_types } = &mut *self.aggregates.lock();
        folded_stream_types.entry(aggregate).or_insert_with(|| {
            let add_event = |shape: EventShape| {
                self.add_shape(shape);
                let (category, stream_type) = shape.stream?;
                stream_types.entry(category).or_default().insert(stream_type);
                Some(stream_type)
            };
            events().into_iter().filter_map(add_event).collect()
        });
    }

    /// The names of the event types that are declared, or that a loaded aggregate folds.
    pub(crate) fn names(&self) -> Vec<&'static str> {
        let all = self.renamed_fields.shapes(|_| true);
        all.iter().map(|shape| shape.name).collect()
    }

    /// True if at least one declared event names its aggregate.
    pub(crate) fn has_aggregates(&self) -> bool {
        !self.folds.is_empty()
    }

    /// True if `event` is in the stream of a known aggregate, but the aggregate does not fold events of that name, and
    /// no declared event type has that name. An aggregate is known if a declared event names it as its `stream`.
    pub(crate) fn is_unknown(&self, event: &RecordedEvent) -> bool {
        let Some(aggregates) = self.folds.get(event.meta.stream.category()) else { return false };
        let is_folded = aggregates.iter().any(|may_fold| may_fold(&event.name));
        !is_folded && !self.events.contains_key(&*event.name)
    }

    /// A hash of the declared event types and categories.
    pub(crate) fn declared_hash(&self) -> u64 {
        let types = self.events.values().flatten();
        let mut names: Vec<&str> = types.map(|event| event.rust_name).collect();
        names.extend(self.folds.keys().map(String::as_str));
        payload_hash(names.join(" ").as_bytes())
    }

    /// Reports each of `events` that has a field which may have been renamed.
    pub(crate) fn check_fields(&self, events: &[RecordedEvent]) {
        self.renamed_fields.check(events, self.started, |event, name, reason| {
            self.report_doubt(name, event, || reason);
        });
    }

    /// Checks `events` for renamed fields, and reports each event that matches a declared type only partly. Either the
    /// event has a known name but no type reads it, or a type reads it from a category that the type does not declare.
    pub(crate) fn check(&self, events: &[RecordedEvent]) {
        self.check_fields(events);
        for event in events {
            let Some((name, types)) = self.events.get_key_value(&*event.name) else { continue };
            if let Some(partial_match) = partial_match(types, event) {
                self.report_doubt(name, event, || partial_match.describe_doubt(event));
            }
        }
    }

    /// True if one of `events` is in doubt. The caller must have passed them to [`check`](Self::check).
    pub(crate) fn doubts_any(&self, events: &[RecordedEvent]) -> bool {
        let doubts = self.doubts.lock();
        doubts.keys().any(|doubted| events.iter().any(|event| doubted.contains(event)))
    }

    /// Logs and stores a finding about `event`, once for each name, version and category.
    #[cold]
    fn report_doubt(
        &self,
        name: &'static str,
        event: &RecordedEvent,
        reason: impl FnOnce() -> String,
    ) {
        let version = event.schema;
        let category = event.meta.stream.category();
        let key = DoubtedEvents { name, version, category: category.to_owned() };
        let mut doubts = self.doubts.lock();
        if doubts.len() == DOUBTS_MAX || doubts.contains_key(&key) {
            return;
        }

        let message = reason();
        tracing::warn!("{message}");
        let finding = FindingCode::EventInDoubt.finding(message).with("event", name);
        doubts.insert(key, finding.with("version", version).with("category", category));
    }

    /// The findings of all checks that keep their state here.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let missed = self.missed_by_loads();
        let aggregates = self.aggregates.lock();
        aggregates
            .findings()
            .chain(self.doubts.lock().values().cloned())
            .chain(missed)
            .chain(self.twins.findings())
            .collect()
    }
}

impl EventVisitor for NameCollisions {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add_with_stream::<E>();
    }
}

impl Aggregates {
    /// A finding for each category that several types use, unless one aggregate folds the events of all these types.
    fn findings(&self) -> impl Iterator<Item = Finding> {
        self.stream_types.iter().filter_map(|(category, types)| {
            let folds_all = |folded: &Vec<_>| types.iter().all(|name| folded.contains(name));
            if types.len() <= 1 || self.folded_stream_types.values().any(folds_all) {
                return None;
            }
            let message = format!(
                "the aggregates `{}` are called `{category}`, so equal keys share a stream; give each its own \
                 name, or if they are views of one stream, give their events the same `stream`",
                Vec::from_iter(types.iter().copied()).join("` and `")
            );
            Some(FindingCode::AggregateNameShared.finding(message).with("category", category))
        })
    }
}

impl DoubtedEvents {
    fn contains(&self, event: &RecordedEvent) -> bool {
        *event.name == *self.name
            && event.schema == self.version
            && event.meta.stream.category() == self.category
    }
}

impl EventType {
    /// The message for an `event` that this type matches only partly. It says whether the type's readers get or skip
    /// the event, and how to resolve the doubt.
    fn describe_doubt(&self, event: &RecordedEvent) -> String {
        let name = &event.name;
        let version = event.schema;
        let category = event.meta.stream.category();
        let if_same = if (self.has_name)(event) {
            format!("`past_stream = \"{category}\"`")
        } else {
            "a past schema of this version".to_owned()
        };
        let is_read = (self.reads)(event);
        let verb = if is_read { "get" } else { "skip" };
        let if_other = if is_read {
            "name its own category in `past_stream`"
        } else {
            "declare the aggregate of these events with `.aggregate::<A>()`"
        };
        format!(
            "the readers of `{}` {verb} `{name}` version {version} in the streams `{category}`, which may be this \
             event or another; if it is the same, add {if_same}; otherwise {if_other}",
            self.rust_name
        )
    }
}

/// Finds the type that matches `event` only partly, among the `types` that know the name of `event`.
fn partial_match<'a>(types: &'a [EventType], event: &RecordedEvent) -> Option<&'a EventType> {
    let mut readers = types.iter().filter(|known| (known.reads)(event)).peekable();
    if readers.peek().is_some() {
        // The event is read. It is in doubt only if a reader does not declare the event's category.
        readers.find(|reader| !event.is_in(reader.categories))
    } else {
        // All types skip the event. The finding names a type of the event's category, if there is one.
        types.iter().find(|known| event.is_in(known.categories)).or(types.first())
    }
}
