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
}

impl StreamPlace {
    /// The place of the event `name` in `A`, which has no method for that name. It may still be a former name.
    #[doc(hidden)]
    #[cold]
    pub fn of_other_name<A: Aggregate>(name: &str) -> Option<Self> {
        struct Search<'a>(&'a str, bool);

        impl EventVisitor for Search<'_> {
            fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
                self.1 |= E::NAMES.contains(&self.0);
            }
        }

        let mut search = Search(name, false);
        A::visit_events(&mut search);
        search.1.then_some(Self::Any)
    }
}
