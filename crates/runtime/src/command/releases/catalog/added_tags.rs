//! Serves the readers of a tag that a release has added to an event, which other releases record without it.
//!
//! Suppose that this release tags `seat.booked` with its `show`.
//!
//! - A read by that tag computes it for the events that lack it.
//! - A leader adds the tag to the events of older nodes, so that `tx.require` sees them.
//! - A follower cannot rely on its leader for that. Its `tx.require` conflicts with each `seat.booked`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_vocabulary::{EventShape, RecordedEvent, Tag};

/// Adds to `event` the tags that one of `types` would have given it.
pub(crate) fn add_tags_to_recorded(types: &[EventShape], event: &mut RecordedEvent) {
    for shape in types {
        if shape.names.contains(&&*event.name) && !has_all_tags(shape, &event.tags) {
            event.tags = event.tags.iter().cloned().chain(missing_tags(shape, event)).collect();
        }
    }
}

/// The name of a tag without its value, such as `customer` for `customer/17`.
pub(super) fn tag_name(tag: &Tag) -> &str {
    tag.as_str().split('/').next().unwrap_or_default()
}

pub(super) fn has_tag(tags: &[Tag], name: &str) -> bool {
    tags.iter().any(|tag| tag_name(tag) == name)
}

pub(super) fn has_all_tags(shape: &EventShape, tags: &[Tag]) -> bool {
    shape.tags.iter().all(|name| has_tag(tags, name))
}

/// The tags that `shape` would give `event`, except where the event already has a tag of that name. For example,
/// `show/7` is not missing from an event with `show/9`.
pub(super) fn missing_tags(shape: &EventShape, event: &RecordedEvent) -> Vec<Tag> {
    if !event.is_in(shape.categories) {
        return Vec::new();
    }
    // A panic is ignored here, since the view or handler that reads the event reports it.
    let Ok(Some((_, tags))) = catch_unwind(AssertUnwindSafe(|| (shape.place_of)(event))) else {
        return Vec::new();
    };
    tags.into_iter().filter(|tag| !has_tag(&event.tags, tag_name(tag))).collect()
}
