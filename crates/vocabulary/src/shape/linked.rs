//! The events and aggregates of the executable, also those that no builder names. Their macros register them.

use std::any::{TypeId, type_name};

use crate::{Aggregate, EventShape, Indexing, StreamEvent};

/// The registration of an event.
#[derive(Debug)]
pub struct EventLink(fn() -> EventShape);

impl EventLink {
    /// The registration of `E`.
    pub const fn of<E: StreamEvent>() -> Self {
        Self(EventShape::of_stream_event::<E>)
    }
}

/// A type-erased [`Aggregate`].
#[derive(Clone, Copy, Debug)]
pub struct LinkedAggregate {
    /// The type of its state.
    pub id: TypeId,
    /// The category of its streams.
    pub category: &'static str,
    /// The Rust name of its state.
    pub rust_name: &'static str,
    /// The events that it folds.
    pub events: fn() -> Vec<EventShape>,
    /// Its indexes.
    pub indexing: Option<&'static Indexing>,
}

impl LinkedAggregate {
    /// Describes `A`.
    pub fn of<A: Aggregate>() -> Self {
        Self {
            id: TypeId::of::<A>(),
            category: A::CATEGORY,
            rust_name: type_name::<A>(),
            events: EventShape::folded_by::<A>,
            indexing: A::INDEXING,
        }
    }
}

/// The registration of an aggregate.
#[derive(Debug)]
pub struct AggregateLink(fn() -> LinkedAggregate);

impl AggregateLink {
    /// The registration of `A`.
    pub const fn of<A: Aggregate>() -> Self {
        Self(LinkedAggregate::of::<A>)
    }
}

inventory::collect!(EventLink);
inventory::collect!(AggregateLink);

/// All derived events that have a stream, in no fixed order.
pub fn linked_events() -> impl Iterator<Item = EventShape> {
    inventory::iter::<EventLink>.into_iter().map(|link| (link.0)())
}

/// All types with `#[aggregate]`, in no fixed order.
pub fn linked_aggregates() -> impl Iterator<Item = LinkedAggregate> {
    inventory::iter::<AggregateLink>.into_iter().map(|link| (link.0)())
}
