//! What a transaction has staged, indexed so that no operation walks all events or conditions.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

use super::small_map::SmallMap;
use super::{AggregateState, IndexCheck, IndexName, StagedBoundary, StagedSend, push};
use crate::{Condition, Fault, NewEvent, Offset, Person, StreamName, StreamPlace, Tag, TxReads};

/// The result of a transaction.
#[derive(Debug, Default)]
pub struct Staged {
    /// The events, in the order in which they were emitted.
    pub events: Vec<NewEvent>,
    /// The conditions that must hold when the events are applied.
    pub conditions: Vec<Condition>,
    /// The states that opened streams have after the events, as far as they are known, sorted by name.
    pub states: Vec<(StreamName, AggregateState)>,
    /// The people whose data it encrypts.
    pub people: Vec<StagedPerson>,
    /// The indexes that it uses, and that the journal has no record of.
    pub indexes: Vec<IndexName>,
    /// The jobs that it adds and removes, in order.
    pub sends: Vec<StagedSend>,
    /// The streams that it ends or begins again.
    pub boundaries: Vec<StagedBoundary>,
    /// The unread streams that must exist already, since an appended event cannot begin a stream.
    pub(super) continued: Vec<StreamName>,
    /// The streams with events whose aggregates have indexes.
    pub(super) indexed: Vec<(StreamName, IndexCheck)>,
    pub(super) streams: SmallMap<StreamName, StagedStream, 2>,
    /// True for each tag that has a condition.
    pub(super) tags: SmallMap<Tag, bool, 1>,
    /// The index of each person in `people`.
    pub(super) person_indexes: SmallMap<Arc<str>, usize, 1>,
    /// The first fault of a method that returns no `Result`.
    pub(super) error: Option<Fault>,
}

/// What a transaction knows about one stream.
#[derive(Debug, Default)]
pub(super) struct StagedStream {
    /// The version before the transaction; none unless a condition fixes it.
    pub(super) base: Option<u64>,
    /// The number of its events in the transaction.
    count: u64,
    /// The indexes of its last adjacent events in [`Staged::events`].
    pub(super) last_run: Range<usize>,
    earlier_runs: Vec<Range<usize>>,
    pub(super) is_opened: bool,
    pub(super) has_ended: bool,
    /// True if it is in [`Staged::indexed`].
    pub(super) is_indexed: bool,
    /// The newest state that was folded, if the stream is opened or has indexes.
    pub(super) state: Option<StagedState>,
    /// An earlier state. A loaded aggregate holds it as a placeholder while its own state is moved out to be folded.
    stand_in: Option<Arc<dyn Any + Send + Sync>>,
    /// True if the next transaction may start from `state`: the stream is opened, and the state does not depend on
    /// positions, which the staged events lack.
    pub(super) is_state_final: bool,
}

/// An [`AggregateState`] without its large field `undecided`, so that a transaction stays a small allocation.
#[derive(Clone, Debug)]
pub(super) struct StagedState {
    pub(super) state: Arc<dyn Any + Send + Sync>,
    pub(super) version: u64,
    pub(super) bytes: usize,
}

/// The condition that an event adds to a stream without one.
pub(super) enum ExpectedStream {
    Absent,
    Any,
}

impl StagedStream {
    /// The placeholder for `state` during a fold. Repeated loads share one, so that `state` is folded without a copy.
    pub(super) fn stand_in<A: Any + Send + Sync>(&mut self, state: &Arc<A>) -> Arc<A> {
        if self.count > 0
            && let Ok(shared) =
                self.stand_in.get_or_insert_with(|| state.clone()).clone().downcast()
        {
            return shared;
        }
        Arc::clone(state)
    }

    /// The version, including the events of the transaction.
    pub(super) fn version(&self) -> u64 {
        self.base.unwrap_or(0) + self.count
    }

    /// The indexes of its staged events that follow `version`.
    pub(super) fn events_after(&self, version: u64) -> Vec<usize> {
        let missing = self.version().saturating_sub(version) as usize;
        let runs = self.earlier_runs.iter().chain([&self.last_run]);
        let mut indexes: Vec<_> = runs.cloned().flatten().rev().take(missing).collect();
        indexes.reverse();
        indexes
    }

    fn add_event(&mut self, index: usize) {
        if self.last_run.end != index {
            let run = std::mem::replace(&mut self.last_run, index..index);
            self.earlier_runs.extend((!run.is_empty()).then_some(run));
        }
        self.last_run.end += 1;
        self.count += 1;
    }
}

impl Staged {
    /// The streams that get events without a condition on their version, each once. They must not have ended.
    pub fn appended_streams(&self) -> Vec<StreamName> {
        let streams = self.events.iter().map(|event| &event.stream);
        let is_unconditional = |stream: &&StreamName| {
            self.streams.get(stream).is_none_or(|known| known.base.is_none())
        };
        let mut streams: Vec<_> = streams.filter(is_unconditional).cloned().collect();
        if streams.len() > 1 {
            streams.sort();
            streams.dedup();
        }
        streams
    }

    /// True if one of the [`events`](Self::events) belongs to `stream`; called by the runtime.
    #[doc(hidden)]
    pub fn changes(&self, stream: &StreamName) -> bool {
        !self.events.is_empty() && self.streams.get(stream).is_some_and(|known| known.count > 0)
    }

    pub(super) fn push(&mut self, event: NewEvent, expected: ExpectedStream) -> Result<(), Fault> {
        let stream = self.streams.entry(&event.stream);
        if stream.has_ended {
            return Err(Fault::stream_ended(&event.stream));
        }
        if matches!(expected, ExpectedStream::Absent) && stream.base.is_none() {
            stream.base = Some(0);
            push(&mut self.conditions, Condition::StreamAbsent { stream: event.stream.clone() });
        }
        stream.add_event(self.events.len());
        push(&mut self.events, event);
        TxReads::note_staged(self.events.len());
        Ok(())
    }

    /// Adds an event that was not folded, so that its aggregate can still be loaded after it.
    pub(super) fn push_at(
        &mut self,
        place: Option<StreamPlace>,
        event: NewEvent,
    ) -> Result<(), Fault> {
        let mut expected = ExpectedStream::Any;
        match place.ok_or_else(|| Fault::not_folded(&event.stream, &event.name))? {
            StreamPlace::Any => {}
            StreamPlace::First => {
                self.check_absent(&event.stream, &event.name)?;
                expected = ExpectedStream::Absent;
            }
            StreamPlace::Later => match self.streams.get(&event.stream) {
                Some(known) if known.version() > 0 => {}
                Some(known) if known.base.is_some() => {
                    return Err(Fault::stream_absent(&event.stream));
                }
                _ => push(&mut self.continued, event.stream.clone()),
            },
        }
        self.push(event, expected)
    }

    /// Fails if the transaction knows that `stream` has events. `event` is the name of its first one.
    pub(super) fn check_absent(&self, stream: &StreamName, event: &str) -> Result<(), Fault> {
        match self.streams.get(stream) {
            Some(known) if known.has_ended => Err(Fault::stream_ended(stream)),
            Some(known) if known.version() > 0 => Err(Fault::stream_exists(stream, event)),
            _ => Ok(()),
        }
    }

    /// The version of a stream that the transaction has opened or created, with its events.
    pub(super) fn version_of(&self, stream: &StreamName) -> u64 {
        self.streams.get(stream).map_or(0, StagedStream::version)
    }

    /// Fills [`states`](Self::states) with the states that have all events of their streams.
    pub(super) fn collect_states(&mut self) {
        let Self { streams, states, .. } = self;
        streams.for_each(|name, stream| {
            if let Some(StagedState { state, version, bytes }) = stream.state.take()
                && stream.is_state_final
                && stream.count > 0
                && version == stream.version()
            {
                let state = AggregateState { state, version, bytes, undecided: None };
                push(states, (name.clone(), state));
            }
        });
        if states.len() > 1 {
            states.sort_by(|(one, _), (other, _)| one.cmp(other));
        }
    }

    /// Makes the transaction fail with `fault`, unless it has an earlier one; also called by the runtime.
    #[doc(hidden)]
    #[cold]
    pub fn fail(&mut self, fault: Fault) {
        self.error.get_or_insert(fault);
    }
}

/// A person whose data a transaction encrypts.
#[derive(Clone, Debug)]
pub struct StagedPerson {
    /// The person.
    pub person: Person,
    /// The offset at which the key was recorded; none for a new key, which must be recorded with the effect.
    pub recorded: Option<Offset>,
}
