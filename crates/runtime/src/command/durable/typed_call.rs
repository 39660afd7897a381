//! The part of a call that knows the type of its message: the handler, its layers and the codec.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};

use bytes::Bytes;
use catga_core::{
    Answer, Call, Context, DecodeError, DomainError, Durable, Failure, Fault, Format, Handle,
    Layer, Offset, ReadBackError, RejectionKind, Request, Slot, Tx, check, read_back,
    read_back_encoded,
};
use catga_journal::RecordedOutcome;

use super::CommandVersions;
use super::encoding::{Payload, payload, shape_of, unhandled};
use crate::command::admission::PayloadShape;
use crate::command::payload_order::{has_empty_some, list_order};

/// An answer whose reply or rejection stays in the [`TypedCall`].
pub(super) type Handled = Answer<(), Rejected>;

/// What decides whether and how a rejection is recorded.
pub(super) struct Rejected {
    pub(super) code: &'static str,
    pub(super) kind: RejectionKind,
    pub(super) is_transient: bool,
}

/// One call of a command. It keeps the message until the handler takes it, and then the reply or the rejection.
pub(super) trait TypedCall: Send + Sync {
    /// Checks the fields of the message.
    fn check(&self) -> Result<(), Fault>;

    /// Returns the [`payload`] of the message.
    fn encode(&mut self, has_peers: bool) -> Result<Payload, Fault>;

    /// Decodes the message, unless the call has it.
    fn restore(&mut self, payload: &[u8]) -> Result<(), DecodeError>;

    /// Fails if the call has its message, and `payload` is not decoded as that.
    fn read_back(&self, payload: &Bytes) -> Result<(), ReadBackError>;

    /// True if `payload` has lost a `Some(None)` of the message, so that it would run again as another command.
    fn is_lossy(&self, payload: &Bytes) -> bool;

    /// The [`list_order`] of the message.
    fn order(&self) -> u64;

    fn shape_of(&self, payload: &[u8]) -> PayloadShape;

    /// Starts the handler and its layers in `slot`, and polls them once.
    fn start<'a>(
        &'a mut self,
        context: &'a Context,
        tx: &'a mut Tx,
        slot: Pin<&mut Slot<'a, Handled>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Handled>;

    /// Encodes the reply or the rejection.
    fn encode_answer(&self) -> Result<Bytes, ReadBackError>;

    /// Keeps the answer that [`CommandVersions::decode`] returns.
    fn decode_answer(
        &mut self,
        versions: &CommandVersions,
        payload: &[u8],
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Handled;

    /// The text of the rejection; empty without one.
    fn rejection_text(&self) -> String;
}

/// A service, and the layers around each attempt.
pub(crate) struct LayeredService<S, H> {
    pub(crate) service: Arc<S>,
    pub(crate) layers: Arc<H>,
}

/// The [`TypedCall`] of `M`.
pub(super) struct CallOf<M: Request, S, H> {
    service: Arc<LayeredService<S, H>>,
    message: Option<M>,
    answer: Option<Result<M::Reply, M::Error>>,
}

impl<M: Request, S, H> CallOf<M, S, H> {
    pub(super) fn new(service: Arc<LayeredService<S, H>>, message: Option<M>) -> Self {
        Self { service, message, answer: None }
    }

    pub(super) fn message(&self) -> &M {
        unhandled(&self.message)
    }

    /// The answer that `handled` stands for.
    pub(super) fn take_answer(&mut self, handled: Handled) -> Answer<M::Reply, M::Error> {
        if let Err(Failure::Fault(fault)) = handled {
            return Err(Failure::Fault(fault));
        }
        self.answer.take().expect("a call keeps its last answer").map_err(Failure::Domain)
    }

    fn keep(&mut self, answer: Answer<M::Reply, M::Error>) -> Handled {
        match answer {
            Ok(reply) => {
                self.answer = Some(Ok(reply));
                Ok(())
            }
            Err(Failure::Domain(error)) => {
                let code = error.code();
                let kind = error.kind();
                let is_transient = error.is_transient();
                self.answer = Some(Err(error));
                Err(Failure::Domain(Rejected { code, kind, is_transient }))
            }
            Err(Failure::Fault(fault)) => Err(Failure::Fault(fault)),
        }
    }
}

impl<M, S, H> TypedCall for CallOf<M, S, H>
where
    M: Request,
    S: Handle<M, Scope = Durable>,
    H: Layer,
{
    fn check(&self) -> Result<(), Fault> {
        check(self.message())
    }

    fn encode(&mut self, has_peers: bool) -> Result<Payload, Fault> {
        payload(&mut self.message, has_peers)
    }

    fn restore(&mut self, payload: &[u8]) -> Result<(), DecodeError> {
        if self.message.is_none() {
            self.message = Some(M::Format::decode_stored(payload)?);
        }
        Ok(())
    }

    fn read_back(&self, payload: &Bytes) -> Result<(), ReadBackError> {
        let Some(message) = &self.message else { return Ok(()) };
        read_back_encoded::<M::Format, M>(message, payload).map(drop)
    }

    fn is_lossy(&self, payload: &Bytes) -> bool {
        self.message.as_ref().is_some_and(has_empty_some) && self.read_back(payload).is_err()
    }

    fn order(&self) -> u64 {
        list_order(self.message())
    }

    fn shape_of(&self, payload: &[u8]) -> PayloadShape {
        shape_of::<M>(payload)
    }

    fn start<'a>(
        &'a mut self,
        context: &'a Context,
        tx: &'a mut Tx,
        slot: Pin<&mut Slot<'a, Handled>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Handled> {
        slot.start(cx, move || async move {
            let service = &*self.service.service;
            let layers = &*self.service.layers;
            let call = HandlerCall { service, message: &mut self.message, context, tx };
            let answer = layers.around(call).await;
            self.keep(answer)
        })
    }

    fn encode_answer(&self) -> Result<Bytes, ReadBackError> {
        Ok(match self.answer.as_ref().expect("a call keeps its last answer") {
            Ok(reply) => read_back::<M::Format, M::Reply>(reply)?.bytes,
            Err(error) => read_back::<M::Format, M::Error>(error)?.bytes,
        })
    }

    fn decode_answer(
        &mut self,
        versions: &CommandVersions,
        payload: &[u8],
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> Handled {
        self.keep(versions.decode::<M>(payload, outcome, recorded_at))
    }

    fn rejection_text(&self) -> String {
        if let Some(Err(error)) = &self.answer { error.to_string() } else { String::new() }
    }
}

/// One attempt inside the handler layers.
struct HandlerCall<'a, S, M> {
    service: &'a S,
    /// Some until the handler takes it.
    message: &'a mut Option<M>,
    context: &'a Context,
    tx: &'a mut Tx,
}

impl<M, S> Call for HandlerCall<'_, S, M>
where
    M: Request,
    S: Handle<M, Scope = Durable>,
{
    type Message = M;
    type Outcome = Answer<M::Reply, M::Error>;

    fn message(&self) -> &M {
        unhandled(self.message)
    }

    fn context(&self) -> &Context {
        self.context
    }

    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        let message = self.message.take().expect("an attempt begins with its message");
        self.service.handle(message, self.tx)
    }
}
