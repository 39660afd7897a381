use crate::{Aggregate, StreamEvent};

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
    /// Nowhere: no method folds the event.
    Nowhere,
}

impl StreamPlace {
    /// The place of the event `name` in `A`, which has no method for that name. It may still be a former name.
    #[doc(hidden)]
    #[cold]
    pub fn of_other_name<A: Aggregate>(name: &str) -> Self {
        struct Search<'a>(&'a str, StreamPlace);

        impl EventVisitor for Search<'_> {
            fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
                if E::NAMES.contains(&self.0) {
                    self.1 = StreamPlace::Any;
                }
            }
        }

        let mut search = Search(name, Self::Nowhere);
        A::visit_events(&mut search);
        search.1
    }
}
