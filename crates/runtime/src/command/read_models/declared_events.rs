//! Knows the events of a view with the tags that they declare, and so what `tx.require(tag)` narrows.
//!
//! A tag has the form `NAME/VALUE`, such as `customer/7`. An event declares it if it has a tagged field of that name,
//! whose type can have that value.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_vocabulary::{EventVisitor, KeyKind, KeyType, NewEvent, StreamEvent, StreamPlace, Tag};

/// The events that one view or one aggregate folds.
#[derive(Debug)]
pub(crate) struct DeclaredEvents {
    types: Vec<EventType>,
    /// All names under which the events may be recorded, sorted.
    names: Arc<[Arc<str>]>,
}

#[derive(Debug)]
struct EventType {
    /// Its present and past names.
    names: &'static [&'static str],
    /// The name and the kind of each tag. `None` if they are unknown, as for an event that is implemented by hand.
    tags: Option<Vec<(&'static str, KeyType)>>,
}

/// Collects the types that a view or an aggregate visits.
#[derive(Default)]
pub(crate) struct EventTypes(Vec<EventType>);

impl EventVisitor for EventTypes {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        // An event that is implemented by hand describes neither its key nor its tags.
        let tags = E::tag_fields();
        let is_derived = !tags.is_empty() || !E::key_fields().is_empty();
        self.0.push(EventType { names: E::NAMES, tags: is_derived.then_some(tags) });
    }
}

impl DeclaredEvents {
    /// Collects the events that `visit_events` visits. A view that is implemented by hand may visit none, and only
    /// list their `names`.
    pub(crate) fn of(names: &'static [&'static str], visit_events: fn(&mut EventTypes)) -> Self {
        let mut visited = EventTypes::default();
        visit_events(&mut visited);
        let EventTypes(mut types) = visited;

        let is_visited = |name: &&str| types.iter().any(|event| event.names.contains(name));
        if types.is_empty() || !names.iter().all(is_visited) {
            types.push(EventType { names, tags: None });
        }
        Self { names: names_of(types.iter()), types }
    }

    /// True if one of the events may be recorded as `name`.
    pub(super) fn include(&self, name: &str) -> bool {
        self.names.iter().any(|known| **known == *name)
    }

    /// True if one of the events declares `tag`.
    pub(super) fn declare(&self, tag: &Tag) -> bool {
        self.types.iter().any(|event| event.declares(tag))
    }

    /// As [`declare`](Self::declare), but also true if the tags of an event are unknown.
    pub(super) fn may_declare(&self, tag: &Tag) -> bool {
        self.types.iter().any(|event| event.tags.is_none() || event.declares(tag))
    }

    /// The names of the events that the `required` tags do not guard, for a transaction that records `recorded`.
    ///
    /// These are all names, unless an event declares a required tag. Then two kinds of events are left:
    /// - Those that declare no required tag. A transfer without a tag, or with the tag `buyer`, may concern the same
    ///   customer.
    /// - Those of the transaction, if it records no required tag, since two such transactions would not conflict.
    pub(super) fn not_narrowed(
        &self,
        required: &BTreeSet<Tag>,
        recorded: &[NewEvent],
    ) -> Arc<[Arc<str>]> {
        if !required.iter().any(|tag| self.declare(tag)) {
            return Arc::clone(&self.names);
        }

        let mut recorded_tags = recorded.iter().flat_map(|event| &event.tags);
        let records_required = recorded_tags.any(|tag| required.contains(tag));
        let is_left = |event: &&EventType| {
            let is_covered = required.iter().any(|tag| event.declares(tag));
            let is_recorded = || recorded.iter().any(|own| event.names.contains(&&*own.name));
            !is_covered || (!records_required && is_recorded())
        };
        names_of(self.types.iter().filter(is_left))
    }
}

impl EventType {
    fn declares(&self, tag: &Tag) -> bool {
        let (name, value) = name_and_value(tag);
        let fits = |kind: KeyKind| match kind {
            KeyKind::Text => !value.contains('/'),
            KeyKind::Integer => value.bytes().all(|byte| matches!(byte, b'-' | b'0'..=b'9')),
            KeyKind::Uuid => value.len() == 36 && !value.contains(char::is_uppercase),
            KeyKind::Unknown => true,
        };
        self.tags.iter().flatten().any(|(field, value)| *field == name && fits(value.kind))
    }
}

/// Splits `customer/7` into `customer` and `7`.
pub(super) fn name_and_value(tag: &Tag) -> (&str, &str) {
    tag.as_str().split_once('/').unwrap_or((tag.as_str(), ""))
}

fn names_of<'a>(types: impl Iterator<Item = &'a EventType>) -> Arc<[Arc<str>]> {
    let names: BTreeSet<&str> = types.flat_map(|event| event.names).copied().collect();
    names.into_iter().map(Arc::from).collect()
}
