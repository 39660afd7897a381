//! The traits of aggregates. The events of one stream go in; its state comes out, which may be stored as a snapshot.

mod snapshot;

use std::time::Duration;

pub use self::snapshot::SnapshotCodec;
use crate::{Event, EventMeta, EventVisitor, FoldError, Indexing, RecordedEvent, Stream};

/// The state of one stream, folded from its events.
///
/// `#[aggregate(name = "order")]` on an impl block implements this. Each method that takes an event folds it;
/// a method without `self` creates the state from the first event of the stream.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an aggregate",
    note = "put `#[aggregate(name = \"…\")]` on the impl block with its event methods"
)]
pub trait Aggregate: Stream + Clone + Send + Sync + 'static {
    /// True if the state may depend on the metadata of events. A command then never starts from the unapplied state of
    /// an earlier command, since the position of those events is unknown.
    const USES_META: bool = true;

    /// How long after a stream [ends](crate::Loaded::end) or [begins again](crate::Loaded::begin_again) its earlier
    /// events are forgotten: `#[aggregate(…, ended = "30d")]`. None keeps them for ever.
    const FORGET_AFTER: Option<Duration> = None;

    /// Some if nodes store the states of long streams, so that a load reads only newer events:
    /// `#[aggregate(…, snapshots)]`.
    const SNAPSHOTS: Option<SnapshotCodec> = None;

    /// Some if the aggregate has methods with `#[index]`.
    #[doc(hidden)]
    const INDEXING: Option<&'static Indexing> = None;

    /// Returns the state after `event`. To fold a whole stream, use [`RecordedEvent::fold_into`].
    ///
    /// # Errors
    /// When the event is unknown or unreadable, or cannot be the first of its stream.
    fn fold(state: Option<Self>, event: &RecordedEvent) -> Result<Self, FoldError>;

    /// Passes each type of event that it folds to `visitor`, in the order in which [`fold`](Self::fold) tries
    /// them.
    ///
    /// Tools use this to check that a history can be read. They report an aggregate that visits no event.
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
    /// When the event is the first of its stream but cannot create the state.
    fn fold_event(state: Option<Self>, event: &E, meta: &EventMeta) -> Result<Self, FoldError>;
}
