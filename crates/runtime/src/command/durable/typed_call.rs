//! Hides the Rust types of a command behind the trait [`TypedCall`].
//!
//! Only the handler, its layers and the codec need the types of the message and of the answer. [`CallOf`] keeps the
//! typed values, and all other code that runs a command works with the trait object. So that code is compiled once, and
//! not for each command type.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};

use bytes::Bytes;
use catga_journal::RecordedOutcome;
use catga_vocabulary::{
    Answer, Call, Context, DecodeError, DomainError, Durable, Failure, Fault, Format, Handle,
    Layer, Offset, ReadBackError, RejectionKind, Request, Shape, Slot, Tx, check, read_back,
    read_back_encoded,
};

use super::CommandVersions;
use super::encoding::{Payload, kept_message, payload, rehash};
use crate::command::admission::Rehashed;
use crate::command::payload_order::has_empty_some;

/// Says whether a call has a reply, a rejection or a fault. The reply or the rejection itself stays in the
/// [`TypedCall`].
pub(super) type UntypedAnswer = Answer<(), UntypedRejection>;

/// The properties of a rejection that decide whether and how it is recorded.
pub(super) struct UntypedRejection {
    pub(super) code: &'static str,
    pub(super) kind: RejectionKind,
    pub(super) is_transient: bool,
}

/// One call of a command. It holds the message until the handler takes it, and afterwards the reply or the rejection.
pub(super) trait TypedCall: Send + Sync {
    /// Validates the fields of the message.
    fn check(&self) -> Result<(), Fault>;

    /// Encodes and hashes the message, as [`payload`] describes.
    fn encode(&mut self, has_peers: bool) -> Result<Payload, Fault>;

    /// Makes sure that the call holds its message. Decodes `payload` if an earlier attempt has taken the message, or if
    /// the command has arrived encoded.
    fn restore(&mut self, payload: &[u8]) -> Result<(), DecodeError>;

    /// Checks that `payload` decodes to the message that the call holds. Succeeds if the call holds no message.
    fn read_back(&self, payload: &Bytes) -> Result<(), ReadBackError>;

    /// True if the message has a `Some(None)` that `payload` decodes as `None`. A rerun would then get a different
    /// command.
    fn is_lossy(&self, payload: &Bytes) -> bool;

    /// Decodes and hashes `payload`, to compare it with a recorded command whose hashes differ.
    fn rehash(&self, payload: &[u8], shapes: &[Shape]) -> Vec<Rehashed>;

    /// Starts the handler and its layers in `slot`, and polls them once.
    fn start<'a>(
        &'a mut self,
        context: &'a Context,
        tx: &'a mut Tx,
        slot: Pin<&mut Slot<'a, UntypedAnswer>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<UntypedAnswer>;

    /// Encodes the reply or the rejection of the last attempt, and checks that it can be read back unchanged.
    fn encode_answer(&self) -> Result<Bytes, ReadBackError>;

    /// Decodes the answer of a peer or of the journal by [`CommandVersions::decode`], and keeps it for the caller.
    fn decode_answer(
        &mut self,
        versions: &CommandVersions,
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> UntypedAnswer;

    /// The text of the rejection that the call holds; empty if it holds none.
    fn rejection_text(&self) -> String;
}

/// A service, and the layers around each attempt.
pub(crate) struct LayeredService<S, H> {
    pub(crate) service: Arc<S>,
    pub(crate) layers: Arc<H>,
}

/// The [`TypedCall`] of the command `M`, which the service `S` handles inside the layers `H`.
pub(super) struct CallOf<M: Request, S, H> {
    service: Arc<LayeredService<S, H>>,
    /// `None` once the handler has taken the message. For a command that arrives encoded, also `None` until it is
    /// decoded.
    message: Option<M>,
    /// The last reply or rejection. A fault is not kept here, since the [`UntypedAnswer`] contains it.
    answer: Option<Result<M::Reply, M::Error>>,
}

impl<M: Request, S, H> CallOf<M, S, H> {
    pub(super) fn new(service: Arc<LayeredService<S, H>>, message: Option<M>) -> Self {
        Self { service, message, answer: None }
    }

    pub(super) fn message(&self) -> &M {
        kept_message(&self.message)
    }

    /// Turns `untyped` into the answer for the caller, by taking the reply or the rejection out of the call.
    pub(super) fn take_answer(&mut self, untyped: UntypedAnswer) -> Answer<M::Reply, M::Error> {
        if let Err(Failure::Fault(fault)) = untyped {
            return Err(Failure::Fault(fault));
        }
        self.answer.take().expect("a call keeps its last answer").map_err(Failure::Domain)
    }

    /// Stores the reply or the rejection of `answer` in the call, and returns its untyped summary.
    fn keep(&mut self, answer: Answer<M::Reply, M::Error>) -> UntypedAnswer {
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
                Err(Failure::Domain(UntypedRejection { code, kind, is_transient }))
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
        // Look for a `Some(None)` first: nearly no command has one, so the decoding is rarely needed.
        self.message.as_ref().is_some_and(has_empty_some) && self.read_back(payload).is_err()
    }

    fn rehash(&self, payload: &[u8], shapes: &[Shape]) -> Vec<Rehashed> {
        rehash::<M>(payload, shapes)
    }

    fn start<'a>(
        &'a mut self,
        context: &'a Context,
        tx: &'a mut Tx,
        slot: Pin<&mut Slot<'a, UntypedAnswer>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<UntypedAnswer> {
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
        outcome: &RecordedOutcome,
        recorded_at: Option<Offset>,
    ) -> UntypedAnswer {
        self.keep(versions.decode::<M>(outcome, recorded_at))
    }

    fn rejection_text(&self) -> String {
        if let Some(Err(error)) = &self.answer { error.to_string() } else { String::new() }
    }
}

/// One attempt as the handler layers see it. When the innermost layer proceeds, the handler runs.
struct HandlerCall<'a, S, M> {
    service: &'a S,
    /// The message stays here until the handler takes it.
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
        kept_message(self.message)
    }

    fn context(&self) -> &Context {
        self.context
    }

    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        let message = self.message.take().expect("an attempt begins with its message");
        self.service.handle(message, self.tx)
    }
}
