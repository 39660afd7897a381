//! The events in the stream of a saga, as they are stored.
//!
//! Every event is a [`SagaEvent`], and its [`SagaChange`] says what has happened. A saga that books a hotel and then
//! fails records `Began`, `Planned` and `Completed` for the booking, then `Answered`, `Compensated` and `Ended`.
//!
//! [`plan`] has the content of `Planned`, which describes a step.

mod plan;

use std::collections::BTreeMap;

use catga_vocabulary::{EventMeta, Fault, NewEvent, RecordedEvent, StreamName, Timestamp};
use prost::{Message, Oneof};

pub(crate) use self::plan::{Plan, StepKind};
use super::note::Note;
use super::remote_step::Settlement;
pub(crate) use super::stored_result::{ResultKind, StoredResult};
use crate::base::placement::HashedShard;
use crate::calls::RemoteWork;
use crate::command::jobs::Cause;
use crate::command::secrets::EncodedKey;
use crate::command::stored::{
    FORMAT_WITH_ID_KEY, StoredCommand, StoredContext, decode, encode, encode_in,
};

/// The name of the first event of a run.
pub(crate) const BEGAN: &str = "catga.saga.began";

/// The name of the event with the plan of a step.
pub(crate) const PLANNED: &str = "catga.saga.step-planned";

/// The name of the event with the result of a step.
pub(crate) const COMPLETED: &str = "catga.saga.step-completed";

/// The name of the event that says whether another application has run a step or a compensation.
pub(super) const SETTLED: &str = "catga.saga.settled";

/// The name of the event with the answer. When retention forgets the steps of an ended saga, it keeps this event and
/// the later ones.
pub(crate) const ANSWERED: &str = "catga.saga.answered";

/// The name of the last event of a saga.
pub(crate) const ENDED: &str = "catga.saga.ended";

/// The payload of each event in the stream of a saga.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SagaEvent {
    /// The wall time of the change.
    #[prost(uint64, tag = "1")]
    pub(crate) at_ms: u64,
    /// The number of the affected step within its run; zero if the change does not concern a step.
    #[prost(uint32, tag = "2")]
    pub(crate) step: u32,
    /// `None` if the kind of the change is unknown.
    #[prost(
        oneof = "SagaChange",
        tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 24, 25, 26, 28, 29"
    )]
    pub(crate) change: Option<SagaChange>,
    /// Set only in the `Ended` event. Events from before the retention of sagas lack it.
    #[prost(message, optional, boxed, tag = "19")]
    pub(crate) summary: Option<Box<RunSummary>>,
    /// Extra details for operators. Set only if attempts at the step have failed before this event, or if an operator
    /// has requested the change.
    #[prost(message, optional, boxed, tag = "20")]
    pub(crate) note: Option<Box<Note>>,
    /// True if the saga pauses for an event that its function [drops](crate::sagas::waits::dropped_events) at this
    /// change. False for a change that drops nothing, and in the events of releases that only warned.
    #[prost(bool, tag = "27")]
    pub(crate) checks_drops: bool,
}

/// What has happened to a saga. "The step" is the one that [`SagaEvent::step`] names.
#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum SagaChange {
    /// A run has begun.
    #[prost(message, tag = "3")]
    Began(Box<RunStart>),
    /// Adds the step. If the step exists, this replaces its plan, and reopens it if it was abandoned.
    #[prost(message, tag = "4")]
    Planned(Box<Plan>),
    /// The step has ended with this result, which the function gets.
    #[prost(message, tag = "5")]
    Completed(StoredResult),
    /// The step has got this result while the function held its future without awaiting it, as after the step lost a
    /// `select`. `Completed` follows once the function awaits the step.
    #[prost(message, tag = "17")]
    Deferred(StoredResult),
    /// The function has dropped the step's future before it got a result.
    #[prost(message, tag = "6")]
    Abandoned(()),
    /// The child saga of the step has ended. The value is true if the child's answer is a reply.
    #[prost(bool, tag = "7")]
    ChildEnded(bool),
    /// The saga has this answer: what its function has returned, or a fault, for example after a cancel.
    #[prost(message, tag = "8")]
    Answered(StoredResult),
    /// The function has called `saga.again` with this input for the next run.
    #[prost(message, tag = "9")]
    Continued(StoredCommand),
    /// The compensation of the step has run.
    #[prost(message, tag = "10")]
    Compensated(()),
    /// The saga has ended. The value is the stream's version just before the last run began. The saga's record is
    /// deleted now, so a reader needs this value to find the start of that run.
    #[prost(uint64, tag = "11")]
    Ended(u64),
    /// Follows `Began` if some of the saga's cursors are in [separate records](crate::sagas::waits::cursors) rather
    /// than in [`RunStart::cursors`].
    #[prost(message, tag = "24")]
    CursorsStored(()),
    /// Names the other application that is to run the step. If the function has already ended, the event is about the
    /// step's compensation instead.
    #[prost(message, tag = "25")]
    Called(Box<RemoteWork>),
    /// Says whether the other application has run the step or its compensation.
    #[prost(message, tag = "26")]
    Settled(Settlement),

    // The remaining changes are the requests of operators.
    /// An operator has let the paused or stuck saga try again.
    #[prost(message, tag = "12")]
    Retried(()),
    /// An operator has decided that the compensation of the step never runs.
    #[prost(message, tag = "13")]
    CompensationSkipped(()),
    /// An operator has replaced the compensation of the step by this command.
    #[prost(message, tag = "14")]
    CompensationReplaced(StoredCommand),
    /// An operator has accepted a changed input. A replay matches the step to a request with this digest.
    #[prost(fixed64, tag = "15")]
    InputAccepted(u64),
    /// An operator has accepted a rename. A replay matches the step to a request with this name.
    #[prost(string, tag = "18")]
    RenameAccepted(String),
    /// An operator has skipped the step. If the function later asks for such a step with another input, a replay treats
    /// that request as a separate step.
    #[prost(message, tag = "16")]
    StepSkipped(Skip),
    /// An operator has decided that the saga gets these events. The step is a wait for their type and stream.
    #[prost(message, tag = "28")]
    EventsAccepted(MissedEvents),
    /// An operator has decided that the saga goes on without these events.
    #[prost(message, tag = "29")]
    EventsSkipped(MissedEvents),
}

/// What an operator has decided by skipping a recorded step.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Skip {
    /// The [identity](Plan::identity) of the request that runs as a separate step. It then counts as added.
    #[prost(fixed64, optional, tag = "1")]
    pub(crate) added: Option<u64>,
}

/// A stretch of a stream, whose events of the awaited type a saga may miss.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct MissedEvents {
    /// `None` if the events are forgotten.
    #[prost(message, optional, tag = "1")]
    pub(crate) first: Option<EventCursor>,
    #[prost(message, required, tag = "2")]
    pub(crate) last: EventCursor,
}

/// The start of a run: its input, and what it inherits from its caller, its parent or the previous run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RunStart {
    #[prost(message, required, tag = "1")]
    pub(crate) input: StoredCommand,
    #[prost(message, required, tag = "2")]
    pub(crate) context: StoredContext,
    /// The number of earlier runs.
    #[prost(uint64, tag = "3")]
    pub(crate) run: u64,
    /// The digest of the input of the first run. A repeated call with the saga's key must have the same digest.
    #[prost(fixed64, tag = "4")]
    pub(crate) digest: u64,
    /// The offset of the job or the event that began the first run. `None` means "the offset of this `Began` event",
    /// which cannot be stored since it is not known before the commit.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) events_from: Option<u64>,
    /// The saga's cursors: for each stream and type of event, the last event that `saga.next` has returned. The key is
    /// a [`Plan::cursor_name`].
    #[prost(btree_map = "string, message", tag = "6")]
    pub(crate) cursors: BTreeMap<String, EventCursor>,
    /// If this saga is a child, the [name](super::id::SagaId::name) of the parent that waits for it.
    #[prost(string, optional, tag = "7")]
    pub(crate) parent: Option<String>,
    /// A hash of the [element order](crate::command::payload_order::list_order) in the input that a caller passed to
    /// the first run. It tells `("ann", "bob")` from `("bob", "ann")`, which have the same `digest`.
    #[prost(fixed64, tag = "8")]
    pub(crate) tuple_order: u64,
    /// Where the chain of work that led to this saga began. The saga's waits see the events from that point on, or from
    /// `events_from` on if the cause has no offset. `None` if the saga was stored without a cause.
    #[prost(message, optional, tag = "9")]
    pub(crate) cause: Option<Cause>,
    /// If this saga is a child, the name of its topmost ancestor. That ancestor and its descendants share their
    /// [cursors](crate::sagas::waits::cursors). `None` for a saga that has no parent, or does not share cursors with
    /// it.
    #[prost(string, optional, tag = "10")]
    pub(crate) family: Option<String>,
    // Stored events may have the tag 11, which is no longer read.
    /// The salt of `saga.id` if there is no `id_key`; zero means no salt. Later runs and children inherit it.
    #[prost(fixed64, tag = "12")]
    pub(crate) id_salt: u64,
    /// If set, `saga.id` draws each id until it belongs to this shard. Later runs and children inherit it.
    #[prost(message, optional, tag = "13")]
    pub(crate) id_shard: Option<HashedShard>,
    /// The secret key of `saga.id`. Later runs and children inherit it.
    #[prost(message, optional, tag = "14")]
    pub(crate) id_key: Option<EncodedKey>,
    /// False if a release has begun the run that only warned of missed events and of removed steps. Such a run may have
    /// gone on without them, and does not pause for them now.
    #[prost(bool, tag = "15")]
    pub(crate) is_strict: bool,
    /// The digest of the HTTP request that began the first run; zero if there was none.
    #[prost(fixed64, tag = "20")]
    pub(crate) request: u64,
}

/// A few facts from the last run's `Began` event. The `Ended` event repeats them, since retention forgets `Began`.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct RunSummary {
    /// See [`RunStart::digest`].
    #[prost(fixed64, tag = "1")]
    pub(crate) digest: u64,
    /// The wall time at which the last run began.
    #[prost(uint64, tag = "2")]
    pub(crate) began_ms: u64,
    /// See [`RunStart::run`].
    #[prost(uint64, tag = "3")]
    pub(crate) run: u64,
    /// See [`RunStart::tuple_order`].
    #[prost(fixed64, tag = "4")]
    pub(crate) tuple_order: u64,
    /// See [`RunStart::request`].
    #[prost(fixed64, tag = "5")]
    pub(crate) request: u64,
}

/// Locates an event that a saga has received. The saga's next wait for such an event begins after it.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct EventCursor {
    /// The offset of the event in the journal.
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    /// The version of the event in its stream.
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
}

impl SagaEvent {
    /// Decodes an event from the stream of a saga.
    pub(crate) fn of(event: &RecordedEvent) -> Result<Self, Fault> {
        decode(&event.meta.stream, &event.payload)
    }

    pub(crate) fn new(at: Timestamp, step: u32, change: SagaChange) -> Self {
        let checks_drops = match &change {
            SagaChange::Abandoned(()) => true,
            SagaChange::Completed(result) => !result.is_success(),
            _ => false,
        };
        let at_ms = at.as_millis();
        Self { at_ms, step, change: Some(change), summary: None, note: None, checks_drops }
    }

    /// Encodes the event for the journal.
    pub(super) fn to_event(&self, stream: &StreamName) -> NewEvent {
        let change = self.change.as_ref().expect("a new event has a change");
        let has_id_key = matches!(change, SagaChange::Began(start) if start.id_key.is_some());
        let payload = if has_id_key { encode_in(FORMAT_WITH_ID_KEY, self) } else { encode(self) };

        NewEvent {
            stream: stream.clone(),
            name: change.event_name().into(),
            schema: 1,
            tags: Vec::new(),
            payload,
        }
    }
}

impl SagaChange {
    /// The name of the event in the journal, by which readers can filter without decoding.
    fn event_name(&self) -> &'static str {
        match self {
            Self::Began(_) => BEGAN,
            Self::Planned(_) => PLANNED,
            Self::Completed(_) => COMPLETED,
            Self::Deferred(_) => "catga.saga.result-deferred",
            Self::Abandoned(()) => "catga.saga.step-abandoned",
            Self::ChildEnded(_) => "catga.saga.child-ended",
            Self::Answered(_) => ANSWERED,
            Self::Continued(_) => "catga.saga.continued",
            Self::Compensated(()) => "catga.saga.step-compensated",
            Self::Ended(_) => ENDED,
            Self::CursorsStored(()) => "catga.saga.cursors-stored",
            Self::Called(_) => "catga.saga.called",
            Self::Settled(_) => SETTLED,
            Self::Retried(()) => "catga.saga.retried",
            Self::CompensationSkipped(()) => "catga.saga.compensation-skipped",
            Self::CompensationReplaced(_) => "catga.saga.compensation-replaced",
            Self::InputAccepted(_) => "catga.saga.input-accepted",
            Self::RenameAccepted(_) => "catga.saga.rename-accepted",
            Self::StepSkipped(_) => "catga.saga.step-skipped",
            Self::EventsAccepted(_) => "catga.saga.events-accepted",
            Self::EventsSkipped(_) => "catga.saga.events-skipped",
        }
    }
}

impl EventCursor {
    pub(crate) fn of(meta: &EventMeta) -> Self {
        Self { offset: meta.position.offset.0, version: meta.version }
    }
}

impl MissedEvents {
    /// The stretch that has only `event`.
    pub(crate) const fn only(event: EventCursor) -> Self {
        Self { first: Some(event), last: event }
    }
}
