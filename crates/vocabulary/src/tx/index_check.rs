//! Runs the index methods of an aggregate before its events commit.
//!
//! A stream whose fold or index method panics makes the lists of its aggregate fail. So the call that would cause that
//! fails instead. Only the last state of a transaction counts, since an index sees no other.
//!
//! An event that was appended without a load is tried on the recorded state. That adds no condition, so concurrent
//! appends do not conflict, and their sum is not checked.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::source::{Reading, RecordedAggregate};
use super::staged::StagedState;
use super::{Source, Staged, Tx, push};
use crate::{
    Aggregate, CatchPanic, Fault, FaultCode, NewEvent, RecordedEvent, StreamName, panic_message,
};

/// Tries new events on an aggregate with indexes. `#[aggregate]` generates it.
#[derive(Clone, Copy, Debug)]
pub struct IndexCheck {
    try_events: fn(&dyn Source, Trial) -> Reading<'_, ()>,
    try_state: fn(&dyn Any, &StreamName) -> Result<(), Fault>,
}

impl IndexCheck {
    /// The check of the aggregate `A`.
    pub const fn of<A: Aggregate>() -> Self {
        Self { try_events: try_events::<A>, try_state: try_state::<A> }
    }
}

/// New events of one stream, and the state that they follow.
struct Trial {
    stream: StreamName,
    start: Start,
    events: Vec<RecordedEvent>,
}

enum Start {
    /// The events begin the stream.
    Absent,
    Known(StagedState),
    /// The state must be read.
    Recorded,
}

impl Staged {
    /// Notes that `stream` gets an event, and that `check` applies to it.
    #[inline]
    pub(super) fn note_indexed(&mut self, stream: &StreamName, check: IndexCheck) {
        if !std::mem::replace(&mut self.streams.entry(stream).is_indexed, true) {
            push(&mut self.indexed, (stream.clone(), check));
        }
    }

    /// The state of `stream` after all its events, if the handler has folded them.
    fn last_state(&self, stream: &StreamName) -> Option<&dyn Any> {
        let known = self.streams.get(stream)?;
        let staged = known.state.as_ref().filter(|staged| staged.version == known.version())?;
        Some(&*staged.state)
    }
}

impl Tx {
    /// True if [`check_indexes`](Self::check_indexes) is not needed: the handler has folded the last state of each
    /// stream with indexes, and their methods accept it.
    #[doc(hidden)]
    pub fn has_indexable_states(&self) -> bool {
        let staged = self.shared.staged();
        // A transaction that has failed records nothing.
        staged.error.is_some()
            || staged.indexed.iter().all(|(stream, check)| {
                let state = staged.last_state(stream);
                state.is_some_and(|state| (check.try_state)(state, stream).is_ok())
            })
    }

    /// Returns a fault if a fold or an index method panics for a state that the transaction leaves. `source` reads the
    /// streams that it has not loaded.
    #[doc(hidden)]
    pub async fn check_indexes(&self, source: &dyn Source) -> Result<(), Fault> {
        let indexed = self.shared.staged().indexed.clone();
        for (stream, check) in indexed {
            let Some(trial) = self.trial_of(stream) else { continue };
            (check.try_events)(source, trial).await?;
        }
        Ok(())
    }

    /// As [`check_indexes`](Self::check_indexes), for `events` of one stream that are recorded without a handler. The
    /// transaction only supplies their metadata and its source.
    #[doc(hidden)]
    pub async fn check_appended(
        &self,
        events: &[NewEvent],
        check: IndexCheck,
    ) -> Result<(), Fault> {
        let Some(first) = events.first() else { return Ok(()) };
        let stream = first.stream.clone();
        let events = events.iter().map(|event| self.shared.as_recorded(event, 0)).collect();
        (check.try_events)(&*self.shared.source, Trial { stream, start: Start::Recorded, events })
            .await
    }

    /// Returns none if the stream has ended, or the transaction has failed already.
    fn trial_of(&self, stream: StreamName) -> Option<Trial> {
        let staged = self.shared.staged();
        let known = staged.streams.get(&stream)?;
        if known.has_ended || staged.error.is_some() {
            return None;
        }
        let (start, version) = match (&known.state, known.base) {
            (Some(state), _) => (Start::Known(state.clone()), state.version),
            (None, Some(0)) => (Start::Absent, 0),
            (None, base) => (Start::Recorded, base.unwrap_or(0)),
        };
        let as_recorded = |index: usize| self.shared.as_recorded(&staged.events[index], 0);
        let events = known.events_after(version).into_iter().map(as_recorded).collect();
        Some(Trial { stream, start, events })
    }
}

fn try_events<A: Aggregate>(source: &dyn Source, trial: Trial) -> Reading<'_, ()> {
    Box::pin(async move {
        let Trial { stream, start, events } = trial;
        let (state, version) = match start {
            Start::Absent => (None, 0),
            Start::Known(known) => match known.state.downcast::<A>() {
                Ok(state) => (Some(state), known.version),
                // The transaction has loaded another aggregate of the same name.
                Err(_) => return Ok(()),
            },
            Start::Recorded => {
                match CatchPanic::new(RecordedAggregate::<A>::read(source, &stream)).await {
                    Ok(Ok(recorded)) => (recorded.state, recorded.version),
                    Ok(Err(fault)) if fault.is_retryable() => return Err(fault),
                    // The stream has ended, or has failed without the new events.
                    _ => return Ok(()),
                }
            }
        };

        let folded = catch_unwind(AssertUnwindSafe(|| fold(state, version, events)));
        let folded =
            folded.map_err(|panic| panicked("a fold", &stream, &panic_message(&*panic)))?;
        folded.map_or(Ok(()), |state| try_state::<A>(&*state, &stream))
    })
}

/// Runs the index methods of `A` on `state`, unless that is of another aggregate with the same name.
fn try_state<A: Aggregate>(state: &dyn Any, stream: &StreamName) -> Result<(), Fault> {
    let (Some(state), Some(indexing)) = (state.downcast_ref::<A>(), A::INDEXING) else {
        return Ok(());
    };
    let mut values = Vec::new();
    for method in indexing.methods {
        let call = AssertUnwindSafe(|| (method.encode_values)(state, &mut values));
        if let Err(panic) = catch_unwind(call) {
            let what = format!("the index method `{}`", method.name);
            return Err(panicked(&what, stream, &panic_message(&*panic)));
        }
    }
    Ok(())
}

/// Folds `events` into the `state` at `version`. Returns none if one is out of place, which other checks refuse.
fn fold<A: Aggregate>(
    mut state: Option<Arc<A>>,
    version: u64,
    events: Vec<RecordedEvent>,
) -> Option<Arc<A>> {
    for (mut event, version) in events.into_iter().zip(version + 1..) {
        event.meta.version = version;
        state = Some(Arc::new(event.fold_into(state.map(Arc::unwrap_or_clone)).ok()?));
    }
    state
}

#[cold]
fn panicked(what: &str, stream: &StreamName, panic: &str) -> Fault {
    let message = format!(
        "nothing is recorded, since {what} panicked for the new state of stream {stream}; make it accept each value, \
         or reject the value first: {panic}"
    );
    Fault::new(FaultCode::Panicked, message)
}
