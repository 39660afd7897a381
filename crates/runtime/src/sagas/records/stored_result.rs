//! The recorded result of a step, or the answer of a saga.

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_core::{
    EncodedRejection, EventMeta, Fault, FaultCode, Offset, Position, RecordedEvent, StreamName,
    Timestamp,
};
use prost::{Enumeration, Message};

use super::event::EventCursor;
use crate::base::stored_texts::cancel_reason;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum ResultKind {
    Reply = 0,
    Rejection = 1,
    Fault = 2,
    Event = 3,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredResult {
    #[prost(enumeration = "ResultKind", tag = "1")]
    pub(crate) kind: i32,
    /// The encoded result, or the message of a fault.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) payload: Bytes,
    /// The code of a fault or a rejection, or the name of an event.
    #[prost(string, tag = "3")]
    name: String,
    /// The version of the event, or of the command that replied; zero if it is not recorded.
    #[prost(uint32, tag = "4")]
    schema: u32,
    #[prost(message, optional, tag = "5")]
    pub(crate) event: Option<EventCursor>,
    /// The lowest command version with this reply schema; zero if the schema has never changed.
    #[prost(uint32, tag = "6")]
    pub(super) schema_since: u32,
}

impl StoredResult {
    pub(crate) fn of_fault(code: FaultCode, message: &str) -> Self {
        StepResult::Fault(Fault::new(code, message)).into()
    }

    /// For a reply, sets the command's version and the version `since` which its reply schema is unchanged.
    pub(super) fn set_version(&mut self, version: u32, since: u32) {
        if self.kind() == ResultKind::Reply {
            (self.schema, self.schema_since) = (version, since);
        }
    }

    pub(crate) fn version(&self) -> Option<u32> {
        (self.schema > 0).then_some(self.schema)
    }

    pub(crate) fn is_success(&self) -> bool {
        matches!(self.kind(), ResultKind::Reply | ResultKind::Event)
    }

    pub(crate) fn is_timeout(&self) -> bool {
        self.kind() == ResultKind::Fault && self.name == FaultCode::StepTimedOut.as_str()
    }

    /// A result that is a rejection.
    pub(crate) fn rejection(&self) -> EncodedRejection {
        let code = (!self.name.is_empty()).then(|| self.name.as_str().into());
        EncodedRejection { payload: self.payload.clone(), code }
    }

    /// A result that is a fault, as operators read it.
    pub(crate) fn whole_fault(&self) -> Fault {
        let code = FaultCode::parse(&self.name).unwrap_or(FaultCode::SagaFailed);
        Fault::new(code, String::from_utf8_lossy(&self.payload))
    }

    /// The result as the function or the caller receives it. `stream` is used only for an event.
    pub(crate) fn to_result(&self, stream: &str) -> StepResult {
        let payload = self.payload.clone();
        match self.kind() {
            ResultKind::Reply => StepResult::Reply(payload),
            ResultKind::Rejection => StepResult::Rejection(self.rejection()),
            ResultKind::Fault => {
                let fault = self.whole_fault();
                StepResult::Fault(match fault.code() {
                    code @ FaultCode::SagaCancelled => {
                        Fault::new(code, cancel_reason::public_part(fault.message()))
                    }
                    _ => fault,
                })
            }
            ResultKind::Event => {
                let EventCursor { offset, version } = self.event.unwrap_or_default();
                let position = Position { offset: Offset(offset), ..Position::default() };
                let meta = EventMeta::new(
                    position,
                    StreamName::from_stored(stream),
                    version,
                    Timestamp::default(),
                );
                let name = self.name.as_str().into();
                let schema = self.schema;
                StepResult::Event(Box::new(RecordedEvent {
                    name,
                    schema,
                    payload,
                    tags: [].into(),
                    meta,
                }))
            }
        }
    }
}

impl From<StepResult> for StoredResult {
    fn from(result: StepResult) -> Self {
        let of = |kind: ResultKind, payload| Self { kind: kind.into(), payload, ..Self::default() };
        match result {
            StepResult::Reply(reply) => of(ResultKind::Reply, reply),
            StepResult::Rejection(error) => Self {
                name: error.code.as_deref().unwrap_or_default().to_owned(),
                ..of(ResultKind::Rejection, error.payload)
            },
            StepResult::Fault(fault) => Self {
                name: fault.code().as_str().to_owned(),
                ..of(ResultKind::Fault, fault.message().to_owned().into())
            },
            StepResult::Event(event) => Self {
                name: event.name.to_string(),
                schema: event.schema,
                event: Some(EventCursor::of(&event.meta)),
                ..of(ResultKind::Event, event.payload)
            },
        }
    }
}
