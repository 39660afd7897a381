//! The event types that a node reads or records. Two of them must not claim the same stored name.
//!
//! That happens when a declaration is copied together with its `name`. If `Paid` and `Refunded` were both recorded as
//! `order.paid`, the readers of each would get both. If two aggregates were called `order`, their equal keys would
//! share a stream.

use catga_vocabulary::{EventShape, linked_aggregates};

use super::Refusal;
use crate::base::message_type::without_path;

/// The types that the builder names, and later also those that handlers have loaded, recorded or awaited.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsedTypes {
    pub(super) events: Vec<EventShape>,
    /// The category and the Rust type of each stream whose events the node reads.
    streams: Vec<(&'static str, &'static str)>,
}

impl UsedTypes {
    /// Adds `event`, and returns true if it is new.
    pub(super) fn add_event(&mut self, event: EventShape) -> Result<bool, Refusal> {
        if self.events.iter().any(|known| known.id == event.id) {
            return Ok(false);
        }
        check_twins(&event, &self.events)?;
        self.events.push(event);
        Ok(true)
    }

    /// Adds the stream of `event`, if that is known.
    pub(super) fn add_stream(&mut self, event: &EventShape) -> Result<(), Refusal> {
        let Some(stream @ (category, rust_name)) = event.stream else { return Ok(()) };
        if self.streams.contains(&stream) {
            return Ok(());
        }

        let mut namesakes = self.streams.iter().filter(|(known, _)| *known == category);
        if let Some((_, other)) = namesakes.find(|other| !are_folded_together(**other, stream)) {
            return Err(Refusal {
                name: category.to_owned(),
                problem: format!(
                    "the aggregates `{other}` and `{rust_name}` are both called `{category}`, so equal keys would \
                     share a stream"
                ),
                remedy: "give each its own `name`, or if they are views of one stream, give their events the same \
                         `stream`"
                    .to_owned(),
            });
        }
        self.streams.push(stream);
        Ok(())
    }
}

/// Fails if one of `others` has the name, the version and the aggregate of `event`. Types that differ only in their
/// module count as copies of one event.
pub(super) fn check_twins(event: &EventShape, others: &[EventShape]) -> Result<(), Refusal> {
    let rust_name = event.identity.rust_name;
    let is_twin = |other: &&EventShape| {
        other.identity.stored == event.identity.stored
            && !event.categories.is_empty()
            && without_path(other.identity.rust_name) != without_path(rust_name)
    };
    let Some(twin) = others.iter().find(is_twin) else { return Ok(()) };
    Err(Refusal {
        name: event.name.to_owned(),
        problem: format!(
            "the events `{}` and `{rust_name}` are both recorded as `{}`, so the readers of each would get both",
            twin.identity.rust_name, event.name
        ),
        remedy: "give each its own `name`, or if they are one event, use one type".to_owned(),
    })
}

/// True if an aggregate folds events of both stream types, which then describe one stream on purpose.
fn are_folded_together(
    one: (&'static str, &'static str),
    other: (&'static str, &'static str),
) -> bool {
    let mut aggregates = linked_aggregates().filter(|aggregate| aggregate.category == one.0);
    aggregates.any(|aggregate| {
        let events = (aggregate.events)();
        let folds = |stream| events.iter().any(|event| event.stream == Some(stream));
        folds(one) && folds(other)
    })
}

/// True if the streams of both types have the same Rust name, as the copies of an aggregate in two modules have.
pub(super) fn have_like_streams(one: &EventShape, other: &EventShape) -> bool {
    let name_of = |event: &EventShape| event.stream.map(|(_, rust_name)| without_path(rust_name));
    name_of(one) == name_of(other)
}
