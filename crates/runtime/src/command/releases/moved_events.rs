//! Reports a load, a wait or a read by tag that misses events, since an earlier release gave them another stream or
//! other tags.

use std::any::TypeId;
use std::sync::Arc;

use catga_core::sorted::VecMap;
use catga_core::{EventShape, Fault, Offset, RecordedEvent, StreamName, Tag};
use catga_journal::Filter;
use parking_lot::Mutex;

use super::NameCollisions;
use super::event_sample::{Changes, EventSample, PAGE, place_of};
use crate::base::context::NodeContext;
use crate::command::streams::boundaries::ended_key;
use crate::{Finding, FindingCode};

#[derive(Debug, Default)]
pub(super) struct MovedEvents {
    /// By the type of the aggregate or of the event.
    samples: Mutex<VecMap<TypeId, Arc<EventSample>>>,
    /// An event that a load has missed, for each name and category.
    missed: Mutex<VecMap<(Arc<str>, String), RecordedEvent>>,
}

/// The check of a reader of one stream.
pub(crate) struct MoveCheck<'a> {
    types: &'a NameCollisions,
    sample: Arc<EventSample>,
}

impl NameCollisions {
    /// None if the events of the aggregate or the event `id` are known to be in their streams.
    pub(crate) fn move_check(
        &self,
        id: TypeId,
        shapes: impl FnOnce() -> Vec<EventShape>,
    ) -> Option<MoveCheck<'_>> {
        let sample = self.sample(id, shapes);
        (!sample.is_in_place()).then_some(MoveCheck { types: self, sample })
    }

    fn sample(&self, id: TypeId, shapes: impl FnOnce() -> Vec<EventShape>) -> Arc<EventSample> {
        Arc::clone(self.moved.samples.lock().entry(id).or_insert_with(|| {
            let shapes = shapes();
            shapes.iter().for_each(|shape| self.add_shape(*shape, false));
            Arc::new(EventSample::new(shapes))
        }))
    }

    /// True if the node knows a type that would record `event` where it is.
    fn is_in_place(&self, event: &RecordedEvent) -> bool {
        let named = self.renamed_fields.shapes(|it| it.names.contains(&&*event.name));
        named.iter().any(|shape| belongs_in(shape, event, &event.meta.stream))
    }

    /// The findings about loads. A handler may load the former stream after the present one, which ends the finding.
    pub(super) fn missed_by_loads(&self) -> Vec<Finding> {
        let mut missed = self.moved.missed.lock();
        missed.retain(|_, event| !self.is_in_place(event));
        let advice =
            "restore the former name and key of the aggregate, or load the former streams too";
        missed.values().map(|event| moved("a load", event, advice)).collect()
    }

    /// Reports old events that lack a tag of the name of `tag`, if the reader `wants` them otherwise. It checks the
    /// types that the node knows, and those that the reader has `selected`.
    pub(crate) async fn check_tag(
        &self,
        node: &NodeContext,
        (tag, selected): (&Tag, Vec<EventShape>),
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) {
        let name = name_of(tag);
        let has_tag = |shape: &EventShape| shape.tags.contains(&name);
        selected.into_iter().filter(has_tag).for_each(|shape| self.add_shape(shape, false));
        for shape in self.renamed_fields.shapes(has_tag) {
            let sample = self.sample(shape.id, || vec![shape]);
            let changes = sample.search(node, self.renamed_fields.started).await;
            let mut lacking = changes.untagged.iter().filter(|(it, _)| name_of(it) == name);
            // A field that is as new as its tag has one default in all old events.
            let first = lacking.clone().next().map(|(it, _)| it);
            let may_match = lacking.clone().any(|(it, _)| it == tag || Some(it) != first);
            if may_match && lacking.any(|(_, it)| wants(it)) {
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
    /// Notes an event that the load of `stream` misses, unless its own stream has ended.
    pub(crate) async fn load(self, node: &NodeContext, stream: &StreamName) -> Result<(), Fault> {
        let Self { types, sample } = &self;
        let changes = sample.search(node, types.renamed_fields.started).await;
        let mut missed = self.under_same_key(node, &changes, stream, Offset::ZERO).await?;
        missed.extend(changes.stranded.clone());
        for event in missed {
            if node.journal.record(&ended_key(&event.meta.stream)).await?.is_none() {
                let key = (Arc::clone(&event.name), event.meta.stream.category().to_owned());
                types.moved.missed.lock().insert(key, event);
            }
        }
        Ok(())
    }

    /// Reports an event after `after` that a saga's wait on `stream` misses.
    pub(crate) async fn wait(
        self,
        node: &NodeContext,
        stream: &StreamName,
        after: Offset,
    ) -> Result<(), Fault> {
        let started = self.types.renamed_fields.started;
        let changes = self.sample.search(node, started).await;
        let mut missed = self.under_same_key(node, &changes, stream, after).await?;
        if let Some(event) =
            changes.rekeyed.get(stream).filter(|it| it.meta.position.offset > after)
        {
            missed.push(event.clone());
        } else if let [shape] = &self.sample.shapes[..]
            && !changes.rekeyed.is_empty()
            && after < started
        {
            let page = node.journal.page(after, &Filter::Names(shape.names), PAGE).await?;
            missed.extend(self.first_missed(page.events, stream));
        }
        for event in missed {
            let is_own = self.sample.shapes.iter().any(|it| event.is_in(it.categories));
            if is_own || !self.types.is_in_place(&event) {
                let advice = "let the open sagas wait for its former type, or publish it again";
                node.findings.warn(moved("a saga", &event, advice));
            }
        }
        Ok(())
    }

    /// The first event after `after` that belongs in `stream`, for each other category.
    async fn under_same_key(
        &self,
        node: &NodeContext,
        changes: &Changes,
        stream: &StreamName,
        after: Offset,
    ) -> Result<Vec<RecordedEvent>, Fault> {
        let key = stream.as_str().split_once('/').unwrap_or_default().1;
        let mut missed = Vec::new();
        for category in &changes.categories {
            let former = StreamName::from_stored(format!("{category}/{key}"));
            let page = node.journal.stream_page(&former, after, PAGE).await?;
            missed.extend(self.first_missed(page.events, stream));
        }
        Ok(missed)
    }

    fn first_missed(
        &self,
        events: Vec<RecordedEvent>,
        stream: &StreamName,
    ) -> Option<RecordedEvent> {
        let mut others = events.into_iter().filter(|event| event.meta.stream != *stream);
        others.find(|event| self.sample.shapes.iter().any(|it| belongs_in(it, event, stream)))
    }
}

fn belongs_in(shape: &EventShape, event: &RecordedEvent, stream: &StreamName) -> bool {
    place_of(shape, event).is_some_and(|(own, _)| own == *stream)
}

pub(super) fn name_of(tag: &Tag) -> &str {
    tag.as_str().split('/').next().unwrap_or_default()
}

fn moved(reader: &str, event: &RecordedEvent, advice: &str) -> Finding {
    let name = &event.name;
    let category = event.meta.stream.category();
    let message = format!(
        "{reader} misses `{name}` at {} in the streams `{category}`, since this release gives that event another \
         stream; {advice}; if it is another event, declare its aggregate with `.aggregate::<A>()`",
        event.meta.position
    );
    FindingCode::EventsMoved.finding(message).with("event", name).with("category", category)
}
