use std::any::{Any, TypeId};
use std::pin::Pin;
use std::sync::Arc;

use super::{IndexName, StagedPerson};
use crate::{
    Aggregate, AttemptId, Boundary, Condition, EventShape, Fault, FaultCode, Offset, RecordedEvent,
    SnapshotCodec, StreamKey, StreamName,
};

pub(super) type Reading<'a, T> = Pin<Box<dyn Future<Output = Result<T, Fault>> + Send + 'a>>;

/// Reads streams for a transaction.
pub trait Source: Send + Sync + 'static {
    /// Returns all events of the stream, oldest first; none if it does not exist.
    fn read_stream<'a>(&'a self, stream: &'a StreamName) -> Reading<'a, StreamSlice>;

    /// Returns a state of the aggregate `aggregate` in this stream, if one is known, and the first events after it.
    ///
    /// May wait for other transactions on the stream.
    fn read_aggregate<'a>(
        &'a self,
        stream: &'a StreamName,
        aggregate: AggregateType,
    ) -> Reading<'a, AggregateSlice> {
        let _ = aggregate;
        Box::pin(async move {
            Ok(AggregateSlice { state: None, later: self.read_stream(stream).await?, next: None })
        })
    }

    /// Returns the events that follow a slice whose [`next`](AggregateSlice::next) is `after`.
    fn read_next<'a>(
        &'a self,
        stream: &'a StreamName,
        after: Offset,
    ) -> Reading<'a, AggregateSlice> {
        Box::pin(async move {
            let mut later = self.read_stream(stream).await?;
            later.events.retain(|event| event.meta.position.offset > after);
            Ok(AggregateSlice { state: None, later, next: None })
        })
    }

    /// Offers a state that was folded from recorded events for a snapshot. Called at each load.
    fn offer_snapshot(&self, stream: &StreamName, state: AggregateState, codec: SnapshotCodec) {
        let _ = (stream, state, codec);
    }

    /// Keeps a state that was folded from recorded events, for [`read_aggregate`](Self::read_aggregate).
    fn cache_state(&self, stream: &StreamName, state: AggregateState) {
        let _ = (stream, state);
    }

    /// Checks that an event of the type `id` may be recorded, and prepares its entry in the journal's catalog.
    #[doc(hidden)]
    fn admit_event(&self, id: TypeId, shape: fn() -> EventShape) -> Result<(), Fault> {
        let _ = id;
        let _ = shape;
        Ok(())
    }

    /// True if streams have owners, so that a transaction must call [`check_tenant`](Self::check_tenant).
    #[doc(hidden)]
    fn has_tenants(&self) -> bool {
        false
    }

    /// Checks that `tenant` may have the state of `stream`, which the transaction has just read.
    #[doc(hidden)]
    fn check_tenant<'a>(
        &'a self,
        stream: &'a StreamName,
        tenant: Option<&'a str>,
    ) -> Reading<'a, ()> {
        let _ = (stream, tenant);
        Box::pin(async { Ok(()) })
    }

    /// The tenant of `stream`, if it has one; none if the stream does not exist.
    #[doc(hidden)]
    fn owner<'a>(&'a self, stream: &'a StreamName) -> Reading<'a, Option<Option<Arc<str>>>> {
        Box::pin(async {
            let events = self.read_stream(stream).await?.events;
            Ok(events.first().map(|first| first.meta.tenant.clone()))
        })
    }

    /// Checks that a handler may use `index`. If the effect must record that use, returns a condition for it.
    #[doc(hidden)]
    fn use_index(&self, index: IndexName) -> Reading<'_, Option<Condition>> {
        let _ = index;
        Box::pin(async { Ok(None) })
    }

    /// Checks that this shard may hash `value` for the blind index with the name `index`.
    #[doc(hidden)]
    fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault> {
        let _ = index;
        let _ = value;
        Ok(())
    }

    /// Returns the person `id` of `tenant`. A person without a recorded key gets a new one.
    fn person<'a>(
        &'a self,
        id: &'a Arc<str>,
        tenant: Option<&'a str>,
    ) -> Reading<'a, StagedPerson> {
        let _ = (id, tenant);
        Box::pin(async { Err(Fault::internal("this transaction has no personal data")) })
    }

    /// Returns the condition that the lease `name` still has `token`. Fails unless it has that token now.
    fn lease<'a>(&'a self, name: &'a str, token: u64) -> Reading<'a, Condition> {
        let _ = (name, token);
        Box::pin(async { Err(Fault::internal("this transaction has no leases")) })
    }
}

/// The events of one stream.
#[derive(Clone, Debug, Default)]
pub struct StreamSlice {
    /// Oldest first.
    pub events: Vec<RecordedEvent>,
}

/// A stream as the events after a known state of its aggregate.
#[derive(Clone, Debug, Default)]
pub struct AggregateSlice {
    /// The state; none if no event is folded yet.
    pub state: Option<AggregateState>,
    /// The events after it. Events that the state has already are skipped.
    pub later: StreamSlice,
    /// The offset after which [`Source::read_next`] continues; none at the end of the stream.
    pub next: Option<Offset>,
}

/// A type-erased [`Aggregate`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct AggregateType {
    /// The type of its state.
    pub id: TypeId,
    /// See [`Aggregate::SNAPSHOTS`].
    pub snapshots: Option<&'static SnapshotCodec>,
    /// The events that it folds.
    #[doc(hidden)]
    pub events: fn() -> Vec<EventShape>,
}

/// The state of an aggregate at a version of its stream.
#[derive(Clone)]
pub struct AggregateState {
    /// The state, of the aggregate's type.
    pub state: Arc<dyn Any + Send + Sync>,
    /// The version of the last event in it.
    pub version: u64,
    /// The length of the payloads from which it is folded, as an estimate of the size of the state.
    pub bytes: usize,
    /// The attempt that emitted the last event, if that is not applied yet.
    pub undecided: Option<AttemptId>,
}

impl AggregateState {
    /// True if this is a state of the type `aggregate`.
    pub fn is(&self, aggregate: TypeId) -> bool {
        self.state.as_ref().type_id() == aggregate
    }
}

crate::debug_struct!(AggregateState, |state| version: state.version, undecided: state.undecided);

/// Reads the state of an aggregate outside of a transaction; none if its stream does not exist or has ended.
///
/// # Errors
/// When the stream cannot be read or folded.
pub async fn read_state<A: Aggregate>(
    source: &dyn Source,
    stream: &StreamName,
) -> Result<Option<A>, Fault> {
    let state = match RecordedAggregate::<A>::read(source, stream).await {
        Err(fault) if fault.code() == FaultCode::StreamEnded => return Ok(None),
        recorded => recorded?.state,
    };
    Ok(state.map(Arc::unwrap_or_clone))
}

/// An aggregate as read from the source, without the events of the transaction.
pub(super) struct RecordedAggregate<A> {
    pub(super) state: Option<Arc<A>>,
    pub(super) version: u64,
    pub(super) bytes: usize,
    undecided: Option<AttemptId>,
}

impl<A: Aggregate> RecordedAggregate<A> {
    pub(super) async fn read(source: &dyn Source, stream: &StreamName) -> Result<Self, Fault> {
        let aggregate = AggregateType {
            id: TypeId::of::<A>(),
            snapshots: const { A::SNAPSHOTS.as_ref() },
            events: EventShape::folded_by::<A>,
        };
        let AggregateSlice { state, mut later, mut next } =
            source.read_aggregate(stream, aggregate).await?;
        let mut recorded = match state {
            None => Self { state: None, version: 0, bytes: 0, undecided: None },
            Some(AggregateState { state, version, bytes, undecided }) => {
                let state = state.downcast::<A>().map_err(|_| {
                    Fault::internal(format!("the state of stream {stream} has another type"))
                })?;
                Self { state: Some(state), version, bytes, undecided }
            }
        };
        let known = recorded.version;
        loop {
            recorded.fold(stream, &later.events)?;
            let Some(after) = next else { break };
            AggregateSlice { later, next, .. } = source.read_next(stream, after).await?;
        }
        if recorded.version > known
            && let Some(state) = recorded.erased()
        {
            source.cache_state(stream, state);
        }
        if let Some(codec) = A::SNAPSHOTS
            && let Some(state) = recorded.erased().filter(|state| state.undecided.is_none())
        {
            source.offer_snapshot(stream, state, codec);
        }
        Ok(recorded)
    }

    fn fold(&mut self, stream: &StreamName, events: &[RecordedEvent]) -> Result<(), Fault> {
        let Some(last) = events.last() else { return Ok(()) };
        // Check this before folding, since the events before an end may be forgotten.
        if last.boundary() == Some(Boundary::End) {
            return Err(Fault::stream_ended(stream));
        }
        if last.meta.version <= self.version {
            return Ok(());
        }
        let mut state = self.state.take().map(Arc::unwrap_or_clone);
        let known = self.version;
        for event in events.iter().skip_while(|event| event.meta.version <= known) {
            if event.boundary() == Some(Boundary::BeginAgain) {
                state = None;
                self.bytes = 0;
            } else if event.meta.version > self.version + 1 {
                let message = format!(
                    "cannot fold stream {stream}: it lacks the versions {} to {}",
                    self.version + 1,
                    event.meta.version - 1
                );
                return Err(Fault::new(FaultCode::Unreadable, message));
            }
            state = Some(A::fold(state, event).map_err(super::unreadable)?);
            self.bytes += event.payload.len();
            self.version = event.meta.version;
        }
        self.state = state.map(Arc::new);
        Ok(())
    }

    /// The type-erased state; none if the stream does not exist.
    fn erased(&self) -> Option<AggregateState> {
        let state = Arc::clone(self.state.as_ref()?);
        let Self { version, bytes, undecided, .. } = *self;
        Some(AggregateState { state, version, bytes, undecided })
    }

    /// The condition that the stream is still as it was read.
    pub(super) fn condition(&self, stream: &StreamName) -> Condition {
        let stream = stream.clone();
        match (self.undecided, self.version) {
            (Some(attempt), _) => Condition::WrittenBy { stream, attempt },
            (None, 0) => Condition::StreamAbsent { stream },
            (None, version) => Condition::StreamAt { stream, version },
        }
    }
}
