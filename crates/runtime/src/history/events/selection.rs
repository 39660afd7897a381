//! The filters with which a program selects events: a stream, kinds of events, tags, a correlation id and a time.
//!
//! The journal can apply only some of them, to read less. So a reader still tests each event with
//! [`Selection::matches`].

use std::sync::Arc;

use catga_journal::{Filter, Search};
use catga_vocabulary::{Event, EventShape, RecordedEvent, StreamName, Tag, Timestamp};

/// The filters of a read. An event must match all of them, and a filter that is empty or `None` matches every event.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    pub(super) stream: Option<StreamName>,
    /// An event must match one of these kinds, unless the list is empty.
    pub(super) kinds: Vec<EventKind>,
    /// An event must have all of these tags.
    pub(super) tags: Vec<Tag>,
    pub(super) correlation: Option<Arc<str>>,
    /// An event must have this time or a later one.
    pub(super) since: Option<Timestamp>,
}

/// A kind of event that a read selects.
#[derive(Clone, Debug)]
pub(super) enum EventKind {
    /// A Rust type of event, including its past names and schemas.
    Type {
        /// The present and past names of the type.
        names: &'static [&'static str],
        /// True if a recorded event is of this type.
        is: fn(&RecordedEvent) -> bool,
        /// Describes the type. A read by tag uses this to compute the tags that an earlier release has left out.
        shape: fn() -> EventShape,
    },
    /// The name under which events were recorded.
    Name(Arc<str>),
}

impl EventKind {
    pub(super) fn of<E: Event>() -> Self {
        Self::Type { names: E::NAMES, is: RecordedEvent::is::<E>, shape: EventShape::of::<E> }
    }

    fn matches(&self, event: &RecordedEvent) -> bool {
        match self {
            Self::Type { is, .. } => is(event),
            Self::Name(name) => event.name == *name,
        }
    }
}

impl Selection {
    /// The part of the selection that the journal applies while it scans. A filter has one static list of names, so it
    /// can express only a single type.
    pub(super) fn filter(&self) -> Filter {
        match &*self.kinds {
            [EventKind::Type { names, .. }] => Filter::Names(names),
            _ => Filter::All,
        }
    }

    /// The filters that let the journal skip whole parts of the history. It compares them with the summary that it
    /// keeps of each part's events.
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
        search.tags = self.tags.clone();
        search.correlation = self.correlation.clone();
        search.since = self.since;
        search
    }

    /// The type-erased descriptions of the selected event types. Kinds that were selected by name are left out.
    pub(super) fn shapes(&self) -> Vec<EventShape> {
        let shape_of = |kind: &EventKind| match kind {
            EventKind::Type { shape, .. } => Some(shape()),
            EventKind::Name(_) => None,
        };
        self.kinds.iter().filter_map(shape_of).collect()
    }

    /// The categories of the streams that may have matching events. Empty if they are unknown.
    pub(super) fn categories(&self) -> Vec<&'static str> {
        let mut categories = Vec::new();
        for kind in &self.kinds {
            let EventKind::Type { shape, .. } = kind else { return Vec::new() };
            match shape().categories {
                [] => return Vec::new(),
                known => categories.extend_from_slice(known),
            }
        }
        categories
    }

    pub(super) fn matches(&self, event: &RecordedEvent) -> bool {
        let Self { stream, kinds, tags, correlation, since } = self;
        tags.iter().all(|tag| event.tags.contains(tag))
            && stream.as_ref().is_none_or(|stream| event.meta.stream == *stream)
            && (kinds.is_empty() || kinds.iter().any(|kind| kind.matches(event)))
            && (correlation.is_none() || event.meta.correlation == *correlation)
            && since.is_none_or(|since| event.meta.at >= since)
    }
}
