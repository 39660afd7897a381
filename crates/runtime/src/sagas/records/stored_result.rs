//! The stored form of the result of a step, and of the answer of a saga.
//!
//! A [`StoredResult`] converts from and to the [`StepResult`] that the saga's function sees. The conversions here leave
//! the payload as it is. [`upcast`](super::upcast) brings a reply of a past version into the current schema.

use bytes::Bytes;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    EncodedRejection, EventMeta, Fault, FaultCode, Offset, Position, RecordedEvent, StreamName,
    Timestamp,
};
use prost::{Enumeration, Message};

use super::event::EventCursor;
use crate::base::stored_texts::cancel_reason;

/// Which variant of [`StepResult`] a stored result is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum ResultKind {
    Reply = 0,
    Rejection = 1,
    Fault = 2,
    Event = 3,
}

/// The result of a step or the answer of a saga, as it is stored in the saga's events.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredResult {
    #[prost(enumeration = "ResultKind", tag = "1")]
    pub(crate) kind: i32,
    /// The encoded reply, rejection or event, or the message of a fault.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) payload: Bytes,
    /// The code of a fault or a rejection, or the name of an event.
    #[prost(string, tag = "3")]
    name: String,
    /// The version of the event, or of the command that replied; zero if no version is recorded.
    #[prost(uint32, tag = "4")]
    schema: u32,
    /// For an event, where it is in the journal and in its stream.
    #[prost(message, optional, tag = "5")]
    pub(crate) event: Option<EventCursor>,
    /// For a reply, the command version in which the reply's schema last changed; zero if it has never changed. A
    /// release with a lower version cannot read the reply.
    #[prost(uint32, tag = "6")]
    pub(super) schema_since: u32,
}

impl StoredResult {
    pub(crate) fn of_fault(code: FaultCode, message: &str) -> Self {
        StepResult::Fault(Fault::new(code, message)).into()
    }

    /// For a reply, records the command's `version`. `since` is the version in which the reply's schema last changed.
    /// Other results stay unchanged.
    pub(super) fn set_version(&mut self, version: u32, since: u32) {
        if self.kind() == ResultKind::Reply {
            self.schema = version;
            self.schema_since = since;
        }
    }

    /// The version of the event, or of the command that replied, if it is recorded.
    pub(crate) fn version(&self) -> Option<u32> {
        (self.schema > 0).then_some(self.schema)
    }

    pub(crate) fn is_success(&self) -> bool {
        matches!(self.kind(), ResultKind::Reply | ResultKind::Event)
    }

    pub(crate) fn is_timeout(&self) -> bool {
        self.kind() == ResultKind::Fault && self.name == FaultCode::StepTimedOut.as_str()
    }

    /// Reads the result as a rejection. The caller must have checked its kind.
    pub(crate) fn rejection(&self) -> EncodedRejection {
        let code = (!self.name.is_empty()).then(|| self.name.as_str().into());
        EncodedRejection { payload: self.payload.clone(), code }
    }

    /// Reads the result as a fault. The caller must have checked its kind.
    ///
    /// The message is complete. If the saga was cancelled, it includes the part of the reason that only operators may
    /// see.
    pub(crate) fn whole_fault(&self) -> Fault {
        let code = FaultCode::parse(&self.name).unwrap_or(FaultCode::SagaFailed);
        Fault::new(code, String::from_utf8_lossy(&self.payload))
    }

    /// The result as the function or the caller receives it. For an event, `stream` is the awaited stream, which the
    /// result does not store. Other results ignore `stream`.
    pub(crate) fn to_result(&self, stream: &str) -> StepResult {
        match self.kind() {
            ResultKind::Reply => StepResult::Reply(self.payload.clone()),
            ResultKind::Rejection => StepResult::Rejection(self.rejection()),
            ResultKind::Fault => StepResult::Fault(self.public_fault()),
            ResultKind::Event => StepResult::Event(Box::new(self.to_event(stream))),
        }
    }

    /// The fault without the part of a cancel's reason that only operators may see.
    fn public_fault(&self) -> Fault {
        let fault = self.whole_fault();
        if fault.code() != FaultCode::SagaCancelled {
            return fault;
        }
        Fault::new(FaultCode::SagaCancelled, cancel_reason::public_part(fault.message()))
    }

    /// Rebuilds the event that a wait has received. Of its metadata, only the offset and the version are stored.
    fn to_event(&self, stream: &str) -> RecordedEvent {
        let EventCursor { offset, version } = self.event.unwrap_or_default();
        let position = Position { offset: Offset(offset), ..Position::default() };
        let stream = StreamName::from_stored(stream);
        let meta = EventMeta::new(position, stream, version, Timestamp::default());

        RecordedEvent {
            name: self.name.as_str().into(),
            schema: self.schema,
            payload: self.payload.clone(),
            tags: [].into(),
            meta,
        }
    }
}

impl From<StepResult> for StoredResult {
    fn from(result: StepResult) -> Self {
        let of_kind =
            |kind: ResultKind, payload| Self { kind: kind.into(), payload, ..Self::default() };
        match result {
            StepResult::Reply(reply) => of_kind(ResultKind::Reply, reply),
            StepResult::Rejection(error) => Self {
                name: error.code.as_deref().unwrap_or_default().to_owned(),
                ..of_kind(ResultKind::Rejection, error.payload)
            },
            StepResult::Fault(fault) => Self {
                name: fault.code().as_str().to_owned(),
                ..of_kind(ResultKind::Fault, fault.message().to_owned().into())
            },
            StepResult::Event(event) => Self {
                name: event.name.to_string(),
                schema: event.schema,
                event: Some(EventCursor::of(&event.meta)),
                ..of_kind(ResultKind::Event, event.payload)
            },
        }
    }
}
