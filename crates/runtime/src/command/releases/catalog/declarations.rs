//! What a program declares: the types that its builder names, and those that are only linked into the executable.
//!
//! A handler may load any aggregate and record any event without naming it to the builder. So `#[derive(Event)]` and
//! `#[aggregate]` register their types at link time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use catga_vocabulary::{
    Aggregate, DomainError, Event, EventShape, EventVisitor, Format, LinkedAggregate,
    RecordedEvent, RejectionKind, Request, Schema, StreamEvent, StreamPlace, linked_aggregates,
    linked_events, payload_hash,
};

use super::stored::{StoredEntry, StoredRelease, event_hash};
use super::used_types::UsedTypes;
use super::{InboxVersion, Refusal};
use crate::StartFault;

/// Collects the event types that the builder names.
#[derive(Debug, Default)]
pub(crate) struct Declared {
    named: UsedTypes,
    pub(crate) retired_events: BTreeSet<&'static str>,
    pub(crate) retired_aggregates: BTreeSet<&'static str>,
    /// The name of each unique or blind index, with the digits of a blind one.
    pub(crate) indexes: BTreeSet<(&'static str, Option<usize>)>,
    pub(crate) inboxes: BTreeSet<InboxVersion>,
    /// If set, only the linked types in this Rust module belong to the program.
    pub(crate) module: Option<&'static str>,
    /// The types that cannot be stored beside the others, or not at all.
    pub(crate) faults: Vec<StartFault>,
}

/// All that a release declares about the values that it stores.
pub(crate) struct Declarations {
    pub(super) release: StoredRelease,
    pub(super) named: UsedTypes,
    pub(super) linked: Arc<Linked>,
    /// By the name of the command.
    pub(super) answers: BTreeMap<&'static str, AnswerTypes>,
    /// The types with tags, under each of their names.
    pub(super) tagged: BTreeMap<&'static str, Vec<EventShape>>,
    retired_events: BTreeSet<&'static str>,
    retired_aggregates: BTreeSet<&'static str>,
}

/// The types in the executable.
pub(super) struct Linked {
    /// Sorted by their Rust names.
    pub(super) events: Vec<EventShape>,
    /// Each aggregate that has methods, with the events that it folds.
    pub(super) aggregates: Vec<(LinkedAggregate, Vec<EventShape>)>,
    /// The events that no other linked type can be mistaken for.
    unique: Vec<EventShape>,
    /// A hash of each event and of each aggregate.
    hashes: BTreeSet<u64>,
    /// The [`event_hash`] of each event.
    names: BTreeSet<u32>,
}

/// The types of the answers to one command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AnswerTypes {
    pub(super) reply: Schema,
    pub(super) past_replies: &'static [Schema],
    /// True if a version has a past reply, which may be written by hand and then lacks a schema.
    pub(super) has_past_reply: fn(u32) -> bool,
    /// True if the command or its reply has a past schema, so that its answers are recorded with their version.
    pub(super) has_past: bool,
    pub(super) rejection: Schema,
    pub(super) codes: Option<&'static [(&'static str, RejectionKind)]>,
    /// True if the payload of a rejection has fields.
    pub(super) has_fields: fn(&[u8]) -> bool,
}

impl AnswerTypes {
    pub(crate) fn of<M: Request>() -> Self {
        Self {
            reply: Schema::of_reply::<M>(),
            past_replies: M::PAST_REPLIES,
            has_past_reply: |version| M::past_reply(version).is_some(),
            has_past: !(M::PAST_SCHEMAS.is_empty() && M::PAST_REPLIES.is_empty()),
            rejection: Schema::of_rejection::<M>(),
            codes: M::Error::REJECTIONS,
            has_fields: has_fields::<M::Format>,
        }
    }
}

fn has_fields<F: Format>(payload: &[u8]) -> bool {
    F::decode::<String>(payload).is_err() && F::decode::<()>(payload).is_err()
}

impl Declared {
    /// Declares the event type `E`. An ephemeral one is never stored, and is left out.
    pub(crate) fn add<E: Event>(&mut self) {
        if !E::EPHEMERAL {
            self.add_shape(EventShape::of::<E>());
        }
    }

    /// Declares the event type `E`, and the type of its stream.
    pub(crate) fn add_with_stream<E: StreamEvent>(&mut self) {
        self.add_shape(EventShape::of_stream_event::<E>());
    }

    pub(crate) fn add_aggregate<A: Aggregate>(&mut self) {
        A::visit_events(self);
    }

    fn add_shape(&mut self, event: EventShape) {
        let alike = StartFault::alike_variants(event.name, "event", (event.alike_variants)());
        let added = self.named.add_event(event).and_then(|_| self.named.add_stream(&event));
        let shared = added.err().map(Refusal::into_start_fault);
        for fault in alike.into_iter().chain(shared) {
            if !self.faults.contains(&fault) {
                self.faults.push(fault);
            }
        }
    }

    /// Completes the declarations. `parts` are the handlers and readers of the program.
    pub(crate) fn complete(
        &self,
        parts: BTreeSet<String>,
        answers: BTreeMap<&'static str, AnswerTypes>,
    ) -> Declarations {
        static ALL: LazyLock<Arc<Linked>> = LazyLock::new(|| Arc::new(Linked::within("")));
        let linked = match &self.module {
            Some(module) => Arc::new(Linked::within(&format!("{module}::"))),
            None => Arc::clone(&ALL),
        };

        let mut named = self.named.clone();
        for event in &mut named.events {
            *event = linked.completed(*event);
        }
        let named_events: BTreeSet<u32> = named.events.iter().flat_map(names_of).collect();
        let mut named_hashes: BTreeSet<u64> = named.events.iter().map(hash_of_event).collect();
        named_hashes.extend(self.indexes.iter().map(hash_of));
        named_hashes.extend(self.inboxes.iter().map(hash_of));
        let answer_hashes: Vec<u64> = answers.values().map(hash_of_answers).collect();
        let retired = (&self.retired_events, &self.retired_aggregates);
        let id = hash_of(&(&parts, &linked.hashes, named_hashes, answer_hashes, retired));
        let release = StoredRelease {
            id: format!("{id:016x}"),
            parts: parts.into_iter().collect(),
            events: linked.names.union(&named_events).copied().collect(),
            named_events: named_events.into_iter().collect(),
            inboxes: self.inboxes.iter().cloned().collect(),
        };

        let mut declarations = Declarations {
            release,
            named,
            linked,
            answers,
            tagged: BTreeMap::new(),
            retired_events: self.retired_events.clone(),
            retired_aggregates: self.retired_aggregates.clone(),
        };
        let mut tagged = BTreeMap::<_, Vec<_>>::new();
        for event in declarations.certain_events().filter(|event| !event.tags.is_empty()) {
            for name in BTreeSet::from_iter(event.names) {
                tagged.entry(*name).or_default().push(*event);
            }
        }
        declarations.tagged = tagged;
        declarations
    }
}

impl EventVisitor for Declared {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.add_with_stream::<E>();
    }
}

impl Declarations {
    /// The types that the builder names, and then the other linked ones.
    pub(crate) fn events(&self) -> impl Iterator<Item = &EventShape> {
        let named = &self.named.events;
        let is_named = |event: &EventShape| named.iter().any(|known| known.id == event.id);
        named.iter().chain(self.linked.events.iter().filter(move |event| !is_named(event)))
    }

    /// The events and the aggregates of the executable that belong to the program.
    pub(crate) fn linked_types(&self) -> (Vec<EventShape>, Vec<LinkedAggregate>) {
        let aggregates = self.linked.aggregates.iter().map(|(aggregate, _)| *aggregate);
        (self.linked.events.clone(), aggregates.collect())
    }

    /// As [`events`](Self::events), without the linked types that compete with another type for their events.
    pub(super) fn certain_events(&self) -> impl Iterator<Item = &EventShape> {
        let named = &self.named.events;
        let names = &self.release.named_events;
        let is_named =
            |event: &EventShape| names_of(event).any(|name| names.binary_search(&name).is_ok());
        named.iter().chain(self.linked.unique.iter().filter(move |event| !is_named(event)))
    }

    /// True if the program says that it no longer reads the events called `event` in the streams `category`.
    pub(crate) fn is_retired(&self, event: &str, category: &str) -> bool {
        self.retired_events.contains(event) || self.retired_aggregates.contains(category)
    }

    /// The entry for `recorded`, whose writer is not known, with the shape in which the type `event` reads it.
    pub(super) fn entry_of_recorded(
        &self,
        event: &EventShape,
        recorded: &RecordedEvent,
    ) -> Option<StoredEntry> {
        let schema = event.schema_of(recorded)?;
        let mut entry = StoredEntry::of_event(event, &schema);
        entry.version = recorded.schema;
        if !event.categories.is_empty() {
            let category =
                event.categories.iter().find(|category| recorded.is_in(&[**category]))?;
            entry.category = (*category).to_owned();
        }
        entry.tags.retain(|name| super::added_tags::has_tag(&recorded.tags, name));
        entry.is_folded = self.linked.is_folded(&entry.name, &entry.category);
        Some(entry)
    }
}

impl Linked {
    /// The linked types whose Rust names begin with `path`.
    fn within(path: &str) -> Self {
        let is_within = |event: &EventShape| event.identity.rust_name.starts_with(path);
        let mut events: Vec<_> = linked_events().filter(is_within).collect();
        events.sort_by_key(|event| event.identity.rust_name);
        let aggregates: Vec<_> = linked_aggregates()
            .filter(|aggregate| aggregate.rust_name.starts_with(path))
            .map(|aggregate| (aggregate, (aggregate.events)()))
            .filter(|(_, folded)| !folded.is_empty())
            .collect();

        let mut hashes: BTreeSet<u64> = events.iter().map(hash_of_event).collect();
        for (aggregate, folded) in &aggregates {
            let folded: BTreeSet<_> = folded.iter().map(|event| event.name).collect();
            hashes.insert(hash_of(&(aggregate.category, folded)));
        }

        let mut readers = BTreeMap::<u32, usize>::new();
        for name in events.iter().flat_map(|event| BTreeSet::from_iter(names_of(event))) {
            *readers.entry(name).or_default() += 1;
        }
        let is_unique = |event: &&EventShape| {
            let category = event.categories.first().copied().unwrap_or_default();
            readers.get(&event_hash(event.name, category)) == Some(&1)
        };
        let unique = events.iter().filter(is_unique).copied().collect();
        Self { events, aggregates, unique, hashes, names: readers.into_keys().collect() }
    }

    /// `event` with its stream and its key, which are not known where the type is only an [`Event`].
    pub(super) fn completed(&self, event: EventShape) -> EventShape {
        self.events.iter().find(|linked| linked.id == event.id).copied().unwrap_or(event)
    }

    /// The events that each aggregate called `category` folds.
    pub(super) fn folds(&self, category: &str) -> impl Iterator<Item = &[EventShape]> {
        let namesakes = self.aggregates.iter().filter(move |(known, _)| known.category == category);
        namesakes.map(|(_, folded)| folded.as_slice())
    }

    pub(super) fn is_folded(&self, name: &str, category: &str) -> bool {
        self.folds(category).flatten().any(|event| event.names.contains(&name))
    }
}

/// The [`event_hash`] of each name of `event` in each of its categories.
fn names_of(event: &EventShape) -> impl Iterator<Item = u32> + use<> {
    let categories = if event.categories.is_empty() { &[""] } else { event.categories };
    let in_categories = move |name: &'static &'static str| {
        categories.iter().map(move |category| event_hash(name, category))
    };
    event.names.iter().flat_map(in_categories)
}

fn hash_of_event(event: &EventShape) -> u64 {
    let entry = StoredEntry::of_event(event, &event.schema);
    let past: Vec<u64> = event.past.iter().map(hash_of_schema).collect();
    hash_of(&(entry.hash(), event.schema.retired, past, event.categories))
}

fn hash_of_answers(answers: &AnswerTypes) -> u64 {
    let schemas = [&answers.reply, &answers.rejection].into_iter().chain(answers.past_replies);
    let codes: Vec<_> = answers.codes.unwrap_or_default().iter().map(|(code, _)| code).collect();
    hash_of(&(schemas.map(hash_of_schema).collect::<Vec<_>>(), codes))
}

fn hash_of_schema(schema: &Schema) -> u64 {
    hash_of(&(schema.name, schema.version, schema.shape().id(), schema.retired))
}

/// A hash that is the same in each build.
fn hash_of(value: &impl serde::Serialize) -> u64 {
    payload_hash(&serde_json::to_vec(value).expect("it has only texts, numbers and lists"))
}
