use crate::StreamEvent;

/// Receives the types of the events that an [aggregate](crate::Aggregate::visit_events) or a
/// [projection](crate::Projection::visit_events) folds.
pub trait EventVisitor {
    /// Receives one type, and where its events may be in a stream.
    fn visit<E: StreamEvent>(&mut self, place: StreamPlace);
}

/// Where an aggregate accepts an event in its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StreamPlace {
    /// Anywhere.
    Any,
    /// Only first: the event creates the state.
    First,
    /// Only after the first event: another one creates the state.
    Later,
}
