use std::fmt;
use std::time::Duration;

use crate::{DecodeError, Event, EventMeta, EventVisitor, RecordedEvent, SnapshotCodec, Stream};

/// The state of one stream, folded from its events.
///
/// `#[aggregate(name = "order")]` on an impl block implements this. Each method that takes an event folds it;
/// a method without `self` creates the state from the first event of the stream.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an aggregate",
    note = "put `#[aggregate(name = \"…\")]` on the impl block with its event methods"
)]
pub trait Aggregate: Stream + Clone + Send + Sync + 'static {
    /// True if the state may depend on the metadata of events. A command then never starts from a state that
    /// another one leaves before it is applied, since the position of its events is unknown.
    const USES_META: bool = true;

    /// How long after a stream [ends](crate::Loaded::end) or [begins again](crate::Loaded::begin_again) its earlier
    /// events are forgotten: `#[aggregate(…, ended = "30d")]`. None keeps them for ever.
    const FORGET_AFTER: Option<Duration> = None;

    /// Some if nodes store the states of long streams, so that a load reads only newer events:
    /// `#[aggregate(…, snapshots)]`.
    const SNAPSHOTS: Option<SnapshotCodec> = None;

    /// Returns the state after `event`. To fold a whole stream, use [`RecordedEvent::fold_into`].
    ///
    /// # Errors
    /// When the event is unknown or unreadable, or cannot be the first of its stream.
    fn fold(state: Option<Self>, event: &RecordedEvent) -> Result<Self, FoldError>;

    /// Passes each type of event that it folds to `visitor`, in the order in which [`fold`](Self::fold) tries
    /// them.
    ///
    /// Tools check with it that a history can be read. They report an aggregate that names no event.
    fn visit_events(visitor: &mut impl EventVisitor) {
        let _ = visitor;
    }
}

/// The fold of an [`Aggregate`] for one type of event.
#[diagnostic::on_unimplemented(
    message = "the aggregate `{Self}` does not fold `{E}`",
    label = "no method of its `#[aggregate]` block takes `&{E}`",
    note = "add a method such as `fn happened(&mut self, event: &{E})` to the block"
)]
pub trait Folds<E: Event>: Sized {
    /// Returns the state after `event`.
    ///
    /// # Errors
    /// When the event cannot be the first of its stream, and is.
    fn fold_event(state: Option<Self>, event: &E, meta: &EventMeta) -> Result<Self, FoldError>;
}

/// A recorded event could not be folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoldError {
    event: String,
    location: String,
    reason: String,
}

impl FoldError {
    /// No method folds events of this name.
    pub fn unknown(event: &RecordedEvent) -> Self {
        Self::at(event, "no method folds events of this name")
    }

    /// The payload cannot be decoded.
    pub fn unreadable(event: &RecordedEvent, error: DecodeError) -> Self {
        Self::at(event, error)
    }

    /// The event cannot be the first of its stream.
    pub fn not_first(name: &str, meta: &EventMeta) -> Self {
        Self {
            event: name.to_owned(),
            location: location(meta),
            reason: "it cannot be the first event of its stream".to_owned(),
        }
    }

    /// The event can only be the first of its stream, and is not.
    pub fn not_again(name: &str, meta: &EventMeta) -> Self {
        Self {
            event: name.to_owned(),
            location: location(meta),
            reason: "it can only be the first event of its stream".to_owned(),
        }
    }

    fn at(event: &RecordedEvent, reason: impl fmt::Display) -> Self {
        Self {
            event: event.name.to_string(),
            location: location(&event.meta),
            reason: reason.to_string(),
        }
    }

    /// The reason alone, without the event and its position.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

fn location(meta: &EventMeta) -> String {
    format!("version {} of stream {}, position {}", meta.version, meta.stream, meta.position)
}

impl fmt::Display for FoldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot fold event `{}` ({}): {}", self.event, self.location, self.reason)
    }
}

impl std::error::Error for FoldError {}
