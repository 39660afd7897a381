//! Reports a load, a saga's wait or a read by tag that misses events, because an earlier release has recorded them in
//! another stream or with other tags.
//!
//! Suppose that the aggregate `purchase` was renamed to `order`. A load of `order/17` then finds no events, although
//! `purchase/17` has some. An [`EventSample`] of the history shows which categories (here `purchase`), keys (here `17`)
//! and tags have changed. The checks here use it to look for the events that a particular reader misses.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::Arc;

use catga_core::{EventShape, Fault, Offset, RecordedEvent, StreamName, Tag};
use catga_journal::Filter;
use parking_lot::Mutex;

use super::NameCollisions;
use super::event_sample::{Differences, EventSample, PAGE, placement_of};
use crate::base::context::NodeContext;
use crate::command::streams::boundaries::ended_key;
use crate::{Finding, FindingCode};

/// The samples that the node has taken, and the events that loads have missed.
#[derive(Debug, Default)]
pub(super) struct MovedEvents {
    /// One sample for each aggregate or event type that a reader has asked about.
    samples: Mutex<BTreeMap<TypeId, Arc<EventSample>>>,
    /// For each name and category, one event that a load has missed.
    missed: Mutex<BTreeMap<MissedKind, RecordedEvent>>,
}

/// Identifies the missed events that share one finding.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MissedKind {
    name: Arc<str>,
    /// The category in which the events were recorded.
    category: String,
}

/// Checks whether a reader of one stream misses events that were recorded in other streams.
pub(crate) struct MoveCheck<'a> {
    types: &'a NameCollisions,
    /// The sample of the event types that the reader wants.
    sample: Arc<EventSample>,
}

impl NameCollisions {
    /// Returns the check for a reader of the aggregate or event type `id`, whose event types are `shapes`.
    ///
    /// `None` once the sample has shown that no such event has moved.
    pub(crate) fn move_check(
        &self,
        id: TypeId,
        shapes: impl FnOnce() -> Vec<EventShape>,
    ) -> Option<MoveCheck<'_>> {
        let sample = self.sample(id, shapes);
        (!sample.is_in_place()).then_some(MoveCheck { types: self, sample })
    }

    /// The sample of the aggregate or event type `id`. The first call creates it, without reading the journal.
    fn sample(&self, id: TypeId, shapes: impl FnOnce() -> Vec<EventShape>) -> Arc<EventSample> {
        let mut samples = self.moved.samples.lock();
        let sample = samples.entry(id).or_insert_with(|| {
            let shapes = shapes();
            for shape in &shapes {
                self.add_shape(*shape);
            }
            Arc::new(EventSample::new(shapes))
        });
        Arc::clone(sample)
    }

    /// True if `event` is in the right stream according to at least one event type that the node knows.
    fn is_in_place(&self, event: &RecordedEvent) -> bool {
        let named = self.renamed_fields.shapes(|shape| shape.names.contains(&&*event.name));
        named.iter().any(|shape| belongs_in(shape, event, &event.meta.stream))
    }

    /// The findings about events that loads have missed.
    pub(super) fn missed_by_loads(&self) -> Vec<Finding> {
        let mut missed = self.moved.missed.lock();
        // Drop the events that are not missed after all. A handler may load `order/17` first, which misses an event,
        // and `purchase/17` next. Only that second load makes the type of the old event known to the node.
        missed.retain(|_, event| !self.is_in_place(event));
        let advice =
            "restore the former name and key of the aggregate, or load the former streams too";
        missed.values().map(|event| moved_finding("a load", event, advice)).collect()
    }

    /// Warns if a read by `tag` may miss events that an earlier release has recorded without a tag of that name.
    ///
    /// The check covers the event types that the node knows, and those that the reader has `selected`. `wants` says
    /// whether the reader would take an event if the event had the tag.
    pub(crate) async fn check_tag(
        &self,
        node: &NodeContext,
        tag: &Tag,
        selected: Vec<EventShape>,
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) {
        let name = tag_name(tag);
        let has_tag = |shape: &EventShape| shape.tags.contains(&name);
        for shape in selected.into_iter().filter(has_tag) {
            self.add_shape(shape);
        }

        for shape in self.renamed_fields.shapes(has_tag) {
            let sample = self.sample(shape.id, || vec![shape]);
            let differences = sample.search(node, self.started).await;
            let mut lacking =
                differences.missing_tags.iter().filter(|missing| tag_name(&missing.tag) == name);

            // Decide whether the untagged events could match `tag`, from the tags that this release would give them:
            // - If all get the same tag, only a read by that tag misses them. That happens when the tagged field is new
            //   too, so that all old events decode to its default.
            // - If they get different tags, a read by any value may miss events.
            let first_tag = lacking.clone().next().map(|missing| &missing.tag);
            let may_match = lacking
                .clone()
                .any(|missing| missing.tag == *tag || Some(&missing.tag) != first_tag);
            if may_match && lacking.any(|missing| wants(&missing.event)) {
                let message = format!(
                    "a read by the tag `{name}` misses the events `{}` that an earlier release has recorded without \
                     it; read them by type or from a view, or read only `.after(…)` them",
                    shape.name
                );
                let finding =
                    FindingCode::EventsUntagged.finding(message).with("event", shape.name);
                node.findings.warn(finding.with("tag", name));
            }
        }
    }
}

impl MoveCheck<'_> {
    /// Remembers the events that a load of `stream` misses, for the node's health. An event is ignored if the program
    /// has ended the stream in which it was recorded.
    pub(crate) async fn load(self, node: &NodeContext, stream: &StreamName) -> Result<(), Fault> {
        let Self { types, sample } = &self;
        let differences = sample.search(node, types.started).await;
        let mut missed = self.in_other_categories(node, &differences, stream, Offset::ZERO).await?;
        missed.extend(differences.stranded.clone());

        for event in missed {
            let has_ended = node.journal.record(&ended_key(&event.meta.stream)).await?.is_some();
            if !has_ended {
                let name = Arc::clone(&event.name);
                let category = event.meta.stream.category().to_owned();
                types.moved.missed.lock().insert(MissedKind { name, category }, event);
            }
        }
        Ok(())
    }

    /// Reports the events that a saga misses while it waits on `stream` for an event after the offset `after`.
    pub(crate) async fn wait(
        self,
        node: &NodeContext,
        stream: &StreamName,
        after: Offset,
    ) -> Result<(), Fault> {
        let started = self.types.started;
        let differences = self.sample.search(node, started).await;
        let mut missed = self.in_other_categories(node, &differences, stream, after).await?;

        if let Some(event) = differences.rekeyed.get(stream)
            && event.meta.position.offset > after
        {
            missed.push(event.clone());
        } else if let [shape] = &self.sample.shapes[..]
            && !differences.rekeyed.is_empty()
            && after < started
        {
            // This release gives some events another stream key, and the wait began before this node started. The
            // awaited event may not be in the sample, so check the first page of events of its type since the wait
            // began.
            let page = node.journal.page(after, &Filter::Names(shape.names), PAGE).await?;
            missed.extend(self.first_missed(page.events, stream));
        }

        for event in missed {
            // Report the event, unless it only shares its name with the awaited type. That is likely if the awaited
            // type does not declare the event's category, and another known type would record the event where it is.
            let is_declared = self.sample.shapes.iter().any(|shape| event.is_in(shape.categories));
            if is_declared || !self.types.is_in_place(&event) {
                let advice = "let the open sagas wait for its former type, or publish it again";
                node.findings.warn(moved_finding("a saga", &event, advice));
            }
        }
        Ok(())
    }

    /// Reads the stream with the same key in each other category that the sample has found, such as `purchase/17` if
    /// `stream` is `order/17`. From each, returns the first event after the offset `after` that this release would
    /// record in `stream`.
    async fn in_other_categories(
        &self,
        node: &NodeContext,
        differences: &Differences,
        stream: &StreamName,
        after: Offset,
    ) -> Result<Vec<RecordedEvent>, Fault> {
        let (_, key) = stream.as_str().split_once('/').unwrap_or_default();
        let mut missed = Vec::new();
        for category in &differences.categories {
            let former = StreamName::from_stored(format!("{category}/{key}"));
            let page = node.journal.stream_page(&former, after, PAGE).await?;
            missed.extend(self.first_missed(page.events, stream));
        }
        Ok(missed)
    }

    /// The first of `events` that is not in `stream`, although this release would record it there.
    fn first_missed(
        &self,
        events: Vec<RecordedEvent>,
        stream: &StreamName,
    ) -> Option<RecordedEvent> {
        let shapes = &self.sample.shapes;
        let mut elsewhere = events.into_iter().filter(|event| event.meta.stream != *stream);
        elsewhere.find(|event| shapes.iter().any(|shape| belongs_in(shape, event, stream)))
    }
}

/// True if the type `shape` would record `event` in `stream`.
fn belongs_in(shape: &EventShape, event: &RecordedEvent, stream: &StreamName) -> bool {
    placement_of(shape, event).is_some_and(|(expected, _)| expected == *stream)
}

/// The name of a tag without its value, such as `customer` for `customer/17`.
pub(super) fn tag_name(tag: &Tag) -> &str {
    tag.as_str().split('/').next().unwrap_or_default()
}

/// The finding that `reader`, such as "a load", misses `event`.
fn moved_finding(reader: &str, event: &RecordedEvent, advice: &str) -> Finding {
    let name = &event.name;
    let category = event.meta.stream.category();
    let message = format!(
        "{reader} misses `{name}` at {} in the streams `{category}`, since this release gives that event another \
         stream; {advice}; if it is another event, declare its aggregate with `.aggregate::<A>()`",
        event.meta.position
    );
    FindingCode::EventsMoved.finding(message).with("event", name).with("category", category)
}
