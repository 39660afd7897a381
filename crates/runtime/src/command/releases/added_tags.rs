//! Finds the events that a running older release records without a tag of this one, so that a guard would miss them.
//!
//! A leader adds the tags. A follower can only report them.

use catga_core::{EventMeta, EventShape, NewEvent, Offset, RecordedEvent, Tag, Timestamp};

use super::NameCollisions;
use super::event_sample::place_of;
use super::moved_events::name_of;
use crate::base::context::NodeContext;
use crate::base::guarded_tags;

/// Completes the tags of `events` before they are proposed.
pub(super) fn add_missing(node: &NodeContext, types: &NameCollisions, events: &mut [NewEvent]) {
    for event in events {
        for shape in types.tagged.get(&*event.name).into_iter().flatten() {
            if has_all(shape, &event.tags) {
                continue;
            }
            let position = node.position(Offset::ZERO);
            let recorded = RecordedEvent {
                name: (*event.name).into(),
                schema: event.schema,
                payload: event.payload.clone(),
                tags: event.tags.as_slice().into(),
                meta: EventMeta::new(position, event.stream.clone(), 0, Timestamp::default()),
            };
            event.tags.extend(missing(shape, &recorded));
        }
    }
}

/// Notes the `events` that were recorded without a tag since the node started.
pub(super) fn note_missing(node: &NodeContext, types: &NameCollisions, events: &[RecordedEvent]) {
    for event in events.iter().filter(|it| it.meta.position.offset > types.renamed_fields.started) {
        let shapes = types.tagged.get(&*event.name).into_iter().flatten();
        for shape in shapes.filter(|it| !has_all(it, &event.tags)) {
            for tag in missing(shape, event) {
                guarded_tags::note_untagged(
                    node,
                    name_of(&tag),
                    (event.meta.position.offset, shape.name),
                );
            }
        }
    }
}

fn has_all(shape: &EventShape, tags: &[Tag]) -> bool {
    shape.tags.iter().all(|name| has(tags, name))
}

fn has(tags: &[Tag], name: &str) -> bool {
    tags.iter().any(|tag| name_of(tag) == name)
}

fn missing(shape: &EventShape, event: &RecordedEvent) -> Vec<Tag> {
    let place = event.is_in(shape.categories).then(|| place_of(shape, event)).flatten();
    let tags = place.into_iter().flat_map(|(_, tags)| tags);
    tags.filter(|tag| !has(&event.tags, name_of(tag))).collect()
}
