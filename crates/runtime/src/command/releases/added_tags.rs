//! Handles a tag that this release has added to an event, while an older release still records the event without it.
//!
//! Suppose that this release tags `seat.booked` with its `show`, and a handler guards that tag with `tx.require`. The
//! guard would miss a booking from an older node. If this node leads, it adds the tag before it proposes the event. If
//! this node is a follower, it can only report the event.

use catga_core::{EventMeta, EventShape, NewEvent, Offset, RecordedEvent, Tag, Timestamp};

use super::NameCollisions;
use super::event_sample::placement_of;
use super::moved_events::tag_name;
use crate::base::context::NodeContext;
use crate::base::guarded_tags;

/// Adds to each of `events` the tags that this release would have given it. Call it before they are proposed.
pub(super) fn add_missing(node: &NodeContext, types: &NameCollisions, events: &mut [NewEvent]) {
    for event in events {
        for shape in types.tagged.get(&*event.name).into_iter().flatten() {
            if has_all_tags(shape, &event.tags) {
                continue;
            }
            // `EventShape` can compute tags only for a `RecordedEvent`, so build one with a made-up position and time.
            let position = node.position(Offset::ZERO);
            let recorded = RecordedEvent {
                name: (*event.name).into(),
                schema: event.schema,
                payload: event.payload.clone(),
                tags: event.tags.as_slice().into(),
                meta: EventMeta::new(position, event.stream.clone(), 0, Timestamp::default()),
            };
            event.tags.extend(missing_tags(shape, &recorded));
        }
    }
}

/// Tells [`guarded_tags`] about each of `events` that lacks a tag, and was recorded since this node started. That
/// module raises a finding if a handler has guarded the tag.
pub(super) fn note_missing(node: &NodeContext, types: &NameCollisions, events: &[RecordedEvent]) {
    for event in events {
        let offset = event.meta.position.offset;
        if offset <= types.started {
            continue;
        }
        let shapes = types.tagged.get(&*event.name).into_iter().flatten();
        for shape in shapes.filter(|shape| !has_all_tags(shape, &event.tags)) {
            for tag in missing_tags(shape, event) {
                guarded_tags::note_untagged(node, tag_name(&tag), (offset, shape.name));
            }
        }
    }
}

/// True if `tags` has a tag of each name that the event type `shape` declares. Callers try this before
/// [`missing_tags`], which must decode the payload.
fn has_all_tags(shape: &EventShape, tags: &[Tag]) -> bool {
    shape.tags.iter().all(|name| has_tag_named(tags, name))
}

fn has_tag_named(tags: &[Tag], name: &str) -> bool {
    tags.iter().any(|tag| tag_name(tag) == name)
}

/// The tags that `shape` would give `event`, except where the event already has a tag of that name. For example,
/// `show/7` is not missing from an event with `show/9`.
fn missing_tags(shape: &EventShape, event: &RecordedEvent) -> Vec<Tag> {
    if !event.is_in(shape.categories) {
        return Vec::new();
    }
    let Some((_, tags)) = placement_of(shape, event) else { return Vec::new() };
    tags.into_iter().filter(|tag| !has_tag_named(&event.tags, tag_name(tag))).collect()
}
