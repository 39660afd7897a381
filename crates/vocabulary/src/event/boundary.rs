//! The events that end a stream or begin it again. Each has a reserved tag, so that every reader recognizes it.

use crate::{Aggregate, FoldError, NewEvent, RecordedEvent, Tag};

/// Marks an event that ends its stream or begins it again. The events before it may be forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Boundary {
    /// The last event of its stream: [`Loaded::end`](crate::Loaded::end).
    End,
    /// The event carries the whole state: [`Loaded::begin_again`](crate::Loaded::begin_again).
    BeginAgain,
}

impl Boundary {
    const fn text(self) -> &'static str {
        match self {
            Self::End => "catga.stream/end",
            Self::BeginAgain => "catga.stream/begin-again",
        }
    }

    /// The tag of such events.
    pub fn tag(self) -> Tag {
        Tag::from_stored(self.text())
    }

    /// The boundary that `tag` stands for; none for a tag of the program.
    pub fn of_tag(tag: &Tag) -> Option<Self> {
        [Self::End, Self::BeginAgain].into_iter().find(|boundary| boundary.text() == tag.as_str())
    }
}

impl NewEvent {
    /// Whether the event ends its stream or begins it again.
    pub fn boundary(&self) -> Option<Boundary> {
        self.tags.iter().find_map(Boundary::of_tag)
    }
}

impl RecordedEvent {
    /// Whether the event ends its stream or begins it again.
    ///
    /// ```
    /// # fn example(event: &catga::RecordedEvent) {
    /// let is_last = event.boundary() == Some(catga::aggregates::Boundary::End);
    /// # }
    /// ```
    pub fn boundary(&self) -> Option<Boundary> {
        self.tags.iter().find_map(Boundary::of_tag)
    }

    /// Returns the state of the aggregate after this event. An event that begins its stream again is folded alone.
    ///
    /// # Errors
    /// As [`Aggregate::fold`].
    pub fn fold_into<A: Aggregate>(&self, state: Option<A>) -> Result<A, FoldError> {
        let begins_again = self.boundary() == Some(Boundary::BeginAgain);
        A::fold(if begins_again { None } else { state }, self)
    }
}
