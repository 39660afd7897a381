//! The events in the stream of a saga.

use std::collections::BTreeMap;

use bytes::Bytes;
use catga_core::{EventMeta, Fault, NewEvent, RecordedEvent, StreamName, Timestamp, payload_hash};
use prost::{Enumeration, Message, Oneof};

use super::note::Note;
use super::remote_step::Settlement;
pub(crate) use super::stored_result::ResultKind;
pub(crate) use super::stored_result::StoredResult;
use crate::calls::RemoteJob;
use crate::command::payload_order::PayloadOrder;
use crate::command::sends::Cause;
use crate::command::stored::{
    FORMAT_OF_SALTS, StoredCommand, StoredContext, decode, encode, encode_as,
};
use crate::scheduler::time::Time;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SagaEvent {
    /// The wall time.
    #[prost(uint64, tag = "1")]
    pub(crate) at_ms: u64,
    /// The number of the affected step within its run, if there is one.
    #[prost(uint32, tag = "2")]
    pub(crate) step: u32,
    #[prost(
        oneof = "SagaChange",
        tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 24, 25, 26"
    )]
    pub(crate) change: Option<SagaChange>,
    /// Set in the last event, unless it was written by a build without saga retention.
    #[prost(message, optional, boxed, tag = "19")]
    pub(crate) summary: Option<Box<RunSummary>>,
    /// None unless its step has failed before, or an operator has requested it.
    #[prost(message, optional, boxed, tag = "20")]
    pub(crate) note: Option<Box<Note>>,
}

/// The name of the event with the answer. Retention keeps the saga's events from this one on.
pub(crate) const ANSWERED: &str = "catga.saga.answered";

/// The name of the first event of a run.
pub(crate) const BEGAN: &str = "catga.saga.began";

/// The name of the last event.
pub(crate) const ENDED: &str = "catga.saga.ended";

/// The name of the event with the plan of a step.
pub(crate) const PLANNED: &str = "catga.saga.step-planned";

/// The name of the event with the result of a step.
pub(crate) const COMPLETED: &str = "catga.saga.step-completed";

/// The name of the event that says whether another application has run a job.
pub(super) const SETTLED: &str = "catga.saga.settled";

/// The fields of the last run's start that outlive retention.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct RunSummary {
    /// See [`RunStart::digest`].
    #[prost(fixed64, tag = "1")]
    pub(crate) digest: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) began_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) run: u64,
    #[prost(fixed64, tag = "4")]
    pub(crate) tuple_order: u64,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum SagaChange {
    #[prost(message, tag = "3")]
    Began(Box<RunStart>),
    /// Adds or reopens a step.
    #[prost(message, tag = "4")]
    Planned(Box<Plan>),
    #[prost(message, tag = "5")]
    Completed(StoredResult),
    /// The result of an attempt at a step that the function does not await at the moment.
    #[prost(message, tag = "17")]
    Deferred(StoredResult),
    /// The function has dropped the step.
    #[prost(message, tag = "6")]
    Abandoned(()),
    /// True if the child has replied.
    #[prost(bool, tag = "7")]
    ChildEnded(bool),
    #[prost(message, tag = "8")]
    Answered(StoredResult),
    /// The function has ended with the input of the next run.
    #[prost(message, tag = "9")]
    Continued(StoredCommand),
    #[prost(message, tag = "10")]
    Compensated(()),
    /// The last event, with the version of the stream before the last run.
    #[prost(uint64, tag = "11")]
    Ended(u64),
    /// Follows the start of a run that lacks cursors which are [records](crate::sagas::waits::cursors). A build that cannot read those
    /// rejects this event, instead of delivering events again.
    #[prost(message, tag = "24")]
    CursorsStored(()),
    /// Binds the step to another application, or its compensation once the function has ended.
    #[prost(message, tag = "25")]
    Called(Box<RemoteJob>),
    #[prost(message, tag = "26")]
    Settled(Settlement),
    // The requests of operators.
    #[prost(message, tag = "12")]
    Retried(()),
    #[prost(message, tag = "13")]
    CompensationSkipped(()),
    #[prost(message, tag = "14")]
    CompensationReplaced(StoredCommand),
    /// An operator accepted changed input; replay matches the step to this digest.
    #[prost(fixed64, tag = "15")]
    InputAccepted(u64),
    /// An operator accepted a rename; replay matches the step to this name.
    #[prost(string, tag = "18")]
    RenameAccepted(String),
    /// An operator skipped this step; replay does not match it to changed input.
    #[prost(message, tag = "16")]
    StepSkipped(()),
}

/// The start of a run.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RunStart {
    #[prost(message, required, tag = "1")]
    pub(crate) input: StoredCommand,
    #[prost(message, required, tag = "2")]
    pub(crate) context: StoredContext,
    #[prost(uint64, tag = "3")]
    pub(crate) run: u64,
    /// The digest of the input of the first run.
    #[prost(fixed64, tag = "4")]
    pub(crate) digest: u64,
    /// The offset of the send or of the event that began the first run; none for this event.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) events_from: Option<u64>,
    /// The last event that `next` has returned, by [`Plan::cursor_name`].
    #[prost(btree_map = "string, message", tag = "6")]
    pub(crate) cursors: BTreeMap<String, EventCursor>,
    /// The job of the saga that waits for this one.
    #[prost(string, optional, tag = "7")]
    pub(crate) parent: Option<String>,
    /// The [order](crate::command::payload_order::list_order) within the input with which a caller began the first run.
    #[prost(fixed64, tag = "8")]
    pub(crate) tuple_order: u64,
    /// None if an earlier build began the saga. Without an offset in it, waits see events from `events_from`.
    #[prost(message, optional, tag = "9")]
    pub(crate) cause: Option<Cause>,
    /// For a child that shares its [cursors](crate::sagas::waits::cursors), the job of the first saga of its family.
    #[prost(string, optional, tag = "10")]
    pub(crate) family: Option<String>,
    /// Equal for the sagas that one transaction has sent for several times, and for their children; else zero.
    #[prost(fixed64, tag = "11")]
    pub(crate) series: u64,
    /// The salt of `saga.id`, or zero. Later runs and children inherit it.
    #[prost(fixed64, tag = "12")]
    pub(crate) id_salt: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct EventCursor {
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub(crate) enum StepKind {
    Call = 0,
    /// A command whose handler takes a `Tx`.
    Command = 1,
    PlainCommand = 2,
    Child = 3,
    Timer = 4,
    Event = 5,
    Compensation = 6,
    Keep = 7,
    Deadline = 8,
}

impl EventCursor {
    pub(crate) fn of(meta: &EventMeta) -> Self {
        Self { offset: meta.position.offset.0, version: meta.version }
    }
}

impl StepKind {
    /// The kind as operators see it.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Call => "call",
            Self::Command | Self::PlainCommand => "command",
            Self::Child => "child",
            Self::Timer => "timer",
            Self::Event => "event",
            Self::Compensation => "compensation",
            Self::Keep => "keep",
            Self::Deadline => "deadline",
        }
    }

    /// True if the step may have had an effect although no success is recorded.
    pub(crate) fn is_external(self) -> bool {
        matches!(self, Self::Call | Self::PlainCommand)
    }

    /// True if the result comes from the journal.
    pub(crate) fn is_wait(self) -> bool {
        matches!(self, Self::Event | Self::Child)
    }

    pub(crate) fn has_result(self) -> bool {
        !matches!(self, Self::Compensation | Self::Keep | Self::Deadline)
    }
}

/// The record of a step, written before the step begins.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Plan {
    #[prost(enumeration = "StepKind", tag = "1")]
    pub(crate) kind: i32,
    #[prost(string, tag = "2")]
    pub(crate) operation: String,
    #[prost(fixed64, tag = "3")]
    pub(crate) digest: u64,
    #[prost(string, optional, tag = "4")]
    pub(crate) name: Option<String>,
    /// The command, if it is small, to show it to operators.
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) input: Bytes,
    #[prost(message, optional, tag = "6")]
    pub(crate) compensation: Option<StoredCommand>,
    /// When a timer fires, or when another step times out.
    #[prost(message, optional, tag = "7")]
    pub(crate) due: Option<Time>,
    /// The stream of the awaited event, or the job of the child.
    #[prost(string, tag = "8")]
    pub(crate) target: String,
    /// The steps that `keep` covers.
    #[prost(uint32, repeated, tag = "9")]
    pub(crate) kept: Vec<u32>,
    /// The version of the command; zero if the build that planned it did not record versions.
    #[prost(uint32, tag = "10")]
    pub(crate) schema: u32,
    /// The hashes of the id names that the function first used since the previous plan.
    #[prost(fixed32, repeated, tag = "11")]
    pub(crate) ids: Vec<u32>,
    /// The order within a command that is too large for `input`.
    #[prost(message, optional, tag = "12")]
    pub(crate) order: Option<PayloadOrder>,
    /// The build that planned a timer, a deadline or a compensation; zero if it has no id. Earlier builds recorded none.
    #[prost(fixed64, optional, tag = "13")]
    pub(crate) build: Option<u64>,
    /// True if the step may wait for its first attempt. `due` does not count until it is planned again.
    #[prost(bool, tag = "14")]
    pub(crate) is_queued: bool,
}

impl Plan {
    pub(crate) fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.operation)
    }

    /// The name of the command, if the step is one.
    pub(crate) fn command(&self) -> Option<&str> {
        matches!(self.kind(), StepKind::Command | StepKind::PlainCommand | StepKind::Child)
            .then_some(&self.operation)
    }

    /// True for a call or a command.
    pub(crate) fn has_effect(&self) -> bool {
        self.kind() == StepKind::Call || self.command().is_some()
    }

    /// The version and the payload of the command by which the step is matched, if the plan has them.
    pub(crate) fn kept_input(&self) -> Option<(u32, &Bytes)> {
        match &self.compensation {
            Some(command) if self.kind() == StepKind::Compensation => {
                Some((command.schema, &command.payload))
            }
            _ => (!self.input.is_empty()).then_some((self.schema, &self.input)),
        }
    }

    pub(crate) fn kept_command(&self) -> Option<StoredCommand> {
        let (schema, payload) = self.kept_input()?;
        Some(StoredCommand { name: self.operation.clone(), schema, payload: payload.clone() })
    }

    /// Equal for the steps with the same name and input.
    pub(crate) fn identity(&self) -> u64 {
        payload_hash(self.label().as_bytes()) ^ self.digest
    }

    /// The key of the cursor for events named `event` in the awaited stream.
    pub(crate) fn cursor_name(&self, event: &str) -> String {
        format!("{event} {}", self.target)
    }
}

impl SagaEvent {
    pub(crate) fn of(event: &RecordedEvent) -> Result<Self, Fault> {
        decode(&event.meta.stream, &event.payload)
    }

    pub(crate) fn new(at: Timestamp, step: u32, change: SagaChange) -> Self {
        Self { at_ms: at.as_millis(), step, change: Some(change), summary: None, note: None }
    }

    pub(super) fn to_event(&self, stream: &StreamName) -> NewEvent {
        let name = match self.change.as_ref().expect("a new event has a change") {
            SagaChange::Began(_) => BEGAN,
            SagaChange::Planned(_) => PLANNED,
            SagaChange::Completed(_) => COMPLETED,
            SagaChange::Deferred(_) => "catga.saga.result-deferred",
            SagaChange::Abandoned(()) => "catga.saga.step-abandoned",
            SagaChange::ChildEnded(_) => "catga.saga.child-ended",
            SagaChange::Answered(_) => ANSWERED,
            SagaChange::Continued(_) => "catga.saga.continued",
            SagaChange::Compensated(()) => "catga.saga.step-compensated",
            SagaChange::Ended(_) => ENDED,
            SagaChange::CursorsStored(()) => "catga.saga.cursors-stored",
            SagaChange::Called(_) => "catga.saga.called",
            SagaChange::Settled(_) => SETTLED,
            SagaChange::Retried(()) => "catga.saga.retried",
            SagaChange::CompensationSkipped(()) => "catga.saga.compensation-skipped",
            SagaChange::CompensationReplaced(_) => "catga.saga.compensation-replaced",
            SagaChange::InputAccepted(_) => "catga.saga.input-accepted",
            SagaChange::RenameAccepted(_) => "catga.saga.rename-accepted",
            SagaChange::StepSkipped(()) => "catga.saga.step-skipped",
        };
        let has_salt = matches!(&self.change, Some(SagaChange::Began(it)) if it.id_salt != 0);
        NewEvent {
            stream: stream.clone(),
            name: name.into(),
            schema: 1,
            tags: Vec::new(),
            payload: if has_salt { encode_as(FORMAT_OF_SALTS, self) } else { encode(self) },
        }
    }
}
