use std::sync::Arc;

use catga_core::{Event, EventShape, RecordedEvent, StreamName, Tag, Timestamp};
use catga_journal::{Filter, Search};

/// The filters of an event reader.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    pub(super) stream: Option<StreamName>,
    /// An event must match one of these kinds, unless the list is empty.
    pub(super) kinds: Vec<EventKind>,
    /// An event must have all of these tags.
    pub(super) tags: Vec<Tag>,
    pub(super) correlation: Option<Arc<str>>,
    pub(super) since: Option<Timestamp>,
}

/// A kind of event.
#[derive(Clone, Debug)]
pub(super) enum EventKind {
    /// A type, under its present and past names.
    Type {
        names: &'static [&'static str],
        is: fn(&RecordedEvent) -> bool,
        shape: fn() -> EventShape,
    },
    /// A stored name.
    Name(Arc<str>),
}

impl EventKind {
    pub(super) fn of<E: Event>() -> Self {
        Self::Type { names: E::NAMES, is: RecordedEvent::is::<E>, shape: EventShape::of::<E> }
    }

    fn has(&self, event: &RecordedEvent) -> bool {
        match self {
            Self::Type { is, .. } => is(event),
            Self::Name(name) => event.name == *name,
        }
    }
}

impl Selection {
    /// The part of the selection that the journal can evaluate.
    pub(super) fn filter(&self) -> Filter {
        match &*self.kinds {
            [EventKind::Type { names, .. }] => Filter::Names(names),
            _ => Filter::All,
        }
    }

    /// The part of the selection that can be checked against the history's summaries.
    pub(super) fn search(&self) -> Search {
        let mut search = Search::default();
        for kind in &self.kinds {
            match kind {
                EventKind::Type { names, .. } => {
                    search.names.extend(names.iter().map(|name| Arc::from(*name)))
                }
                EventKind::Name(name) => search.names.push(Arc::clone(name)),
            }
        }
        (search.tags, search.correlation) = (self.tags.clone(), self.correlation.clone());
        search.since = self.since;
        search
    }

    /// The selected types.
    pub(super) fn shapes(&self) -> Vec<EventShape> {
        let shape_of = |kind: &EventKind| match kind {
            EventKind::Type { shape, .. } => Some(shape()),
            EventKind::Name(_) => None,
        };
        self.kinds.iter().filter_map(shape_of).collect()
    }

    pub(super) fn has(&self, event: &RecordedEvent) -> bool {
        self.tags.iter().all(|tag| event.tags.contains(tag)) && self.has_apart_from_tags(event)
    }

    pub(super) fn has_apart_from_tags(&self, event: &RecordedEvent) -> bool {
        let Self { stream, kinds, tags: _, correlation, since } = self;
        stream.as_ref().is_none_or(|stream| event.meta.stream == *stream)
            && (kinds.is_empty() || kinds.iter().any(|kind| kind.has(event)))
            && (correlation.is_none() || event.meta.correlation == *correlation)
            && since.is_none_or(|since| event.meta.at >= since)
    }
}
