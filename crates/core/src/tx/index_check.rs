//! Runs the index methods of an aggregate before its events commit.
//!
//! A stream whose fold or index method panics makes the lists of its aggregate fail. So the call that would cause that
//! fails instead. Only the last state of a transaction counts, since an index sees no other.
//!
//! An event that was appended without a load is tried on the recorded state. That adds no condition, so concurrent
//! appends do not conflict, and their sum is not checked.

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
pub struct IndexCheck(fn(&dyn Source, Trial) -> Reading<'_, ()>);

impl IndexCheck {
    /// The check of the aggregate `A`.
    pub const fn of<A: Aggregate>() -> Self {
        Self(run::<A>)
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
}

impl Tx {
    /// True if [`check_indexes`](Self::check_indexes) has work.
    #[doc(hidden)]
    pub fn changes_indexes(&self) -> bool {
        !self.shared.staged().indexed.is_empty()
    }

    /// Returns a fault if a fold or an index method panics for a state that the transaction leaves. `source` reads the
    /// streams that it has not loaded.
    #[doc(hidden)]
    pub async fn check_indexes(&self, source: &dyn Source) -> Result<(), Fault> {
        let indexed = self.shared.staged().indexed.clone();
        for (stream, check) in indexed {
            let Some(trial) = self.trial_of(stream) else { continue };
            (check.0)(source, trial).await?;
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
        (check.0)(&*self.shared.source, Trial { stream, start: Start::Recorded, events }).await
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

fn run<A: Aggregate>(source: &dyn Source, trial: Trial) -> Reading<'_, ()> {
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
        let (Some(state), Some(indexing)) = (folded, A::INDEXING) else { return Ok(()) };

        let mut values = Vec::new();
        for method in indexing.methods {
            let call = AssertUnwindSafe(|| (method.encode_values)(&*state, &mut values));
            if let Err(panic) = catch_unwind(call) {
                let what = format!("the index method `{}`", method.name);
                return Err(panicked(&what, &stream, &panic_message(&*panic)));
            }
        }
        Ok(())
    })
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
