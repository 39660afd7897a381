//! The state of a stream within a transaction.

use std::sync::Arc;

use super::source::RecordedAggregate;
use super::staged::{Staged, StagedState};
use super::{Loaded, TxState, push};
use crate::{Aggregate, Fault, StreamName};

/// An aggregate at a version of its stream, which may include staged events.
pub(super) struct Folded<A> {
    /// None at version zero.
    pub(super) state: Option<Arc<A>>,
    pub(super) version: u64,
    /// The length of the payloads from which the state is folded.
    pub(super) bytes: usize,
}

impl<A: Aggregate> Folded<A> {
    pub(super) const ABSENT: Self = Self { state: None, version: 0, bytes: 0 };

    pub(super) fn into_loaded(self, stream: &StreamName, tx: &Arc<TxState>) -> Option<Loaded<A>> {
        let Self { state, version, bytes } = self;
        let state = state?;
        let stream = stream.clone();
        let shared = Arc::clone(tx);
        Some(Loaded { state, former: None, version, bytes, stream, shared })
    }
}

impl Staged {
    /// Takes a state of `stream` that needs no read, since a condition fixes its recorded events.
    ///
    /// # Errors
    /// When the transaction has ended the stream.
    pub(super) fn known<A: Aggregate>(
        &mut self,
        stream: &StreamName,
    ) -> Result<Option<Folded<A>>, Fault> {
        let Some(known) = self.streams.get(stream) else { return Ok(None) };
        if known.has_ended {
            return Err(Fault::stream_ended(stream));
        }
        let known = self.streams.entry(stream);
        let kept = known.state.take().and_then(|StagedState { state, version, bytes }| {
            Some(Folded { state: Some(state.downcast().ok()?), version, bytes })
        });
        Ok(kept.or((known.base == Some(0)).then_some(Folded::ABSENT)))
    }

    /// Adds the condition that `stream` stays as it was read.
    pub(super) fn fix<A: Aggregate>(
        &mut self,
        stream: &StreamName,
        recorded: RecordedAggregate<A>,
    ) -> Folded<A> {
        let condition = recorded.condition(stream);
        let RecordedAggregate { state, version, bytes, .. } = recorded;
        let is_first = self.streams.entry(stream).base.replace(version).is_none();
        // If the stream has changed since it was read before, both conditions together never hold.
        if is_first || !self.conditions.contains(&condition) {
            push(&mut self.conditions, condition);
        }
        Folded { state, version, bytes }
    }

    /// Marks `stream` as opened, and keeps `folded` for its next load.
    pub(super) fn keep<A: Aggregate>(&mut self, stream: &StreamName, folded: &Folded<A>) {
        let Folded { version, bytes, .. } = *folded;
        let erased = |state: Arc<A>| StagedState { state, version, bytes };
        let known = self.streams.entry(stream);
        known.state = folded.state.clone().map(erased);
        known.is_state_final = !A::USES_META;
        known.is_opened = true;
    }
}
