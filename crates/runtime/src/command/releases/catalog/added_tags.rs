//! Serves the readers of a tag that a release has added to an event, which other releases record without it.
//!
//! Suppose that this release tags `seat.booked` with its `show`.
//!
//! - A read by that tag computes it for the events that lack it.
//! - A leader adds the tag to the events of older nodes, so that `tx.require` sees them.
//! - A follower cannot rely on its leader for that. Its `tx.require` conflicts with each `seat.booked`.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_vocabulary::{
    Condition, EventMeta, EventShape, Fault, NewEvent, Position, RecordedEvent, Tag, Timestamp,
};

use super::JournalCatalog;
use super::comparison::reads;

impl JournalCatalog {
    /// Adds to each of `events`, which a peer has made, the tags that this release would have given it.
    pub(crate) fn add_tags(&self, events: &mut [NewEvent]) {
        for event in events {
            for shape in self.declarations.tagged.get(&*event.name).into_iter().flatten() {
                if has_all_tags(shape, &event.tags) {
                    continue;
                }
                // Only a recorded event can be decoded, so this one gets a made-up position and time.
                let recorded = RecordedEvent {
                    name: (*event.name).into(),
                    schema: event.schema,
                    payload: event.payload.clone(),
                    tags: event.tags.as_slice().into(),
                    meta: EventMeta::new(
                        Position::default(),
                        event.stream.clone(),
                        0,
                        Timestamp::default(),
                    ),
                };
                event.tags.extend(missing_tags(shape, &recorded));
            }
        }
    }

    /// The types that have one of `tags`, and stored events without it. They are `selected`, or of the program.
    pub(crate) async fn untagged_types(
        &self,
        tags: &[Tag],
        selected: Vec<EventShape>,
    ) -> Result<Vec<EventShape>, Fault> {
        self.refresh().await?;
        Ok(tags.iter().flat_map(|tag| self.types_without(tag, &selected)).collect())
    }

    /// Adds for each tag in `conditions` the condition that no event has come that may lack the tag.
    pub(crate) fn widen_tag_conditions(&self, conditions: &mut Vec<Condition>) {
        let mut added = Vec::new();
        for condition in conditions.iter() {
            let Condition::TagQuiet { tag, after } = condition else { continue };
            let types = self.types_without(tag, &[]);
            let names: BTreeSet<&str> =
                types.iter().flat_map(|event| event.names).copied().collect();
            if !names.is_empty() {
                let names = names.into_iter().map(Arc::from).collect();
                added.push(Condition::EventsQuiet {
                    view: tag_name(tag).into(),
                    names,
                    after: *after,
                });
            }
        }
        conditions.append(&mut added);
    }

    /// Reads new entries, so that [`widen_tag_conditions`](Self::widen_tag_conditions) knows them.
    pub(crate) async fn catch_up(&self) -> Result<(), Fault> {
        if self.is_stale() { Box::pin(self.refresh()).await } else { Ok(()) }
    }

    fn types_without(&self, tag: &Tag, selected: &[EventShape]) -> Vec<EventShape> {
        let name = tag_name(tag);
        let stored = Arc::clone(&self.state.lock().stored);
        let is_lacking = |event: &&EventShape| {
            event.tags.contains(&name)
                && stored.events().any(|entry| {
                    reads(event, entry) && !entry.tags.iter().any(|stored| stored == name)
                })
        };
        let types = selected.iter().chain(self.declarations.tagged.values().flatten());
        types.filter(is_lacking).copied().collect()
    }
}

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

fn has_all_tags(shape: &EventShape, tags: &[Tag]) -> bool {
    shape.tags.iter().all(|name| has_tag(tags, name))
}

/// The tags that `shape` would give `event`, except where the event already has a tag of that name. For example,
/// `show/7` is not missing from an event with `show/9`.
fn missing_tags(shape: &EventShape, event: &RecordedEvent) -> Vec<Tag> {
    if !event.is_in(shape.categories) {
        return Vec::new();
    }
    // A panic is ignored here, since the view or handler that reads the event reports it.
    let Ok(Some((_, tags))) = catch_unwind(AssertUnwindSafe(|| (shape.place_of)(event))) else {
        return Vec::new();
    };
    tags.into_iter().filter(|tag| !has_tag(&event.tags, tag_name(tag))).collect()
}
