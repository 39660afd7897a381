//! Dispatch within a node. It owns the registry, which finds handlers and subscribers by type, and runs them inside
//! their layers. A message goes in; its answer comes out, also if the handler panics.

mod counted_call;
mod lazy;
mod map_panic;
mod panics;
mod registry;
mod side_effects;
mod slot;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{self, Poll};

#[doc(hidden)]
pub use self::counted_call::within_layers;
use self::lazy::Lazy;
use self::map_panic::MapPanic;
pub use self::panics::{CatchPanic, panic_message};
pub use self::registry::{Registry, TypeMap};
#[doc(hidden)]
pub use self::side_effects::{SideEffects, count_call, count_plain_runs, count_side_effects};
use self::side_effects::{TrackSideEffects, is_command};
pub use self::slot::{IN_PLACE_BYTES, Slot};
use crate::{
    Answer, Call, Context, CurrentCall, Delivery, Envelope, Failure, Fault, FaultCode, FieldFaults,
    Grants, Handle, JobHandle, Layer, Message, Outcome, Plain, Report, Request, Scope, Service,
    Subscriber, SubscriberError,
};

/// An answer with the report on a durable command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replied<R, E> {
    /// The reply, the rejection or the fault.
    pub answer: Answer<R, E>,
    /// None if the handler takes no [`Tx`](crate::Tx).
    pub report: Option<Report>,
}

/// Calls the handler of `M`, on this node or the leader.
pub trait Dispatch<M: Request>: Send + Sync + 'static {
    /// Starts the call in `slot` and polls it once. [`Slot::poll`] continues it.
    fn start<'a>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>>;
}

/// Delivers an ephemeral event to one subscriber.
pub(crate) trait Deliver<E>: Send + Sync + 'static {
    /// A delivery with a new key.
    fn next_delivery(&self, seed: Option<u64>) -> Delivery;

    /// Starts the delivery in `slot` and polls it once.
    fn start<'a>(
        &'a self,
        event: &'a E,
        delivery: &'a Delivery,
        slot: Pin<&mut Slot<'a, Delivered>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Delivered>;
}

pub(crate) type Delivered = Result<(), SubscriberError>;

/// The context of a call without options.
pub static NO_CONTEXT: Context = Context {
    failed_attempts: 0,
    occurrence_ms: 0,
    message_id: None,
    key: None,
    key_of_handler: None,
    key_retention: None,
    key_owner: None,
    correlation: None,
    causation: None,
    principal: None,
    tenant: None,
    grants: Grants::NONE,
    trace: None,
    trace_state: None,
    deadline: None,
    after: None,
    job: JobHandle::NONE,
    receipt: None,
    request: crate::RouteRequest::NONE,
};

/// Runs handlers without a [`Tx`](crate::Tx) on this node, in the caller's task.
#[derive(Debug)]
pub struct PlainDispatch<S, L> {
    service: Arc<S>,
    layers: Arc<L>,
}

impl<S: Service, L: Layer> PlainDispatch<S, L> {
    /// Runs the handlers of `service` inside `layers`.
    pub fn new(service: Arc<S>, layers: Arc<L>) -> Self {
        Self { service, layers }
    }
}

impl<M, S, L> Dispatch<M> for PlainDispatch<S, L>
where
    M: Request,
    S: Service + Handle<M, Scope = Plain>,
    L: Layer,
{
    #[inline]
    fn start<'a>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        let service = &*self.service;
        match envelope {
            None => slot.start(cx, || {
                let call = PlainCall { service, message, context: &NO_CONTEXT };
                MapPanic::new(
                    TrackSideEffects::<_, M>::new(self.layers.around(call)),
                    plain_panicked::<M>,
                )
            }),
            Some(envelope) => slot.start(cx, || async move {
                let call = PlainCall { service, message, context: &envelope.context };
                let call = TrackSideEffects::<_, M>::new(self.layers.around(call));
                let current = CurrentCall::with_key(M::NAME, &envelope.context);
                current.scope(MapPanic::new(call, plain_panicked::<M>)).await
            }),
        }
    }
}

/// Checks the fields of `message`.
///
/// # Errors
/// One fault that names all invalid fields.
#[inline]
pub fn check<M: Message>(message: &M) -> Result<(), Fault> {
    let mut faults = FieldFaults::default();
    message.check(&mut faults);
    faults.into_fault().map_or(Ok(()), Err)
}

#[cold]
pub(crate) fn panicked(name: &str, panic: &str) -> Fault {
    let message = format!("the handler of `{name}` panicked: {panic}");
    Fault::new(FaultCode::Panicked, message)
}

/// A panicked command without a [`Tx`](crate::Tx) may have had side effects, such as another command, so its
/// outcome is unknown.
#[cold]
fn plain_panicked<M: Request>(panic: &str) -> Answer<M::Reply, M::Error> {
    let fault = panicked(M::NAME, panic);
    Err(Failure::Fault(if is_command::<M>() {
        fault.with_outcome(Outcome::Unknown)
    } else {
        fault
    }))
}

struct PlainCall<'a, S, M> {
    service: &'a S,
    message: M,
    context: &'a Context,
}

impl<M, S> Call for PlainCall<'_, S, M>
where
    M: Request,
    S: Handle<M, Scope = Plain>,
{
    type Message = M;
    type Outcome = Answer<M::Reply, M::Error>;

    fn message(&self) -> &M {
        &self.message
    }

    fn context(&self) -> &Context {
        self.context
    }

    #[inline]
    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        let Self { service, message, .. } = self;
        Lazy::new(move || {
            check(&message).map(|()| {
                if is_command::<M>() {
                    count_plain_runs(1);
                }
                service.handle(message, ())
            })
        })
    }
}

/// Delivers ephemeral events to one subscriber inside the handler layers.
pub(crate) struct InPlaceSubscriber<H, L> {
    subscriber: H,
    layers: Arc<L>,
    deliveries: AtomicU64,
}

impl<H: Subscriber, L> InPlaceSubscriber<H, L> {
    pub(crate) fn new(subscriber: H, layers: Arc<L>) -> Self {
        Self { subscriber, layers, deliveries: AtomicU64::new(0) }
    }
}

impl<H: Subscriber, L: Layer> Deliver<H::Event> for InPlaceSubscriber<H, L> {
    fn next_delivery(&self, seed: Option<u64>) -> Delivery {
        Delivery::of_ephemeral(H::NAME, seed, self.deliveries.fetch_add(1, Ordering::Relaxed))
    }

    fn start<'a>(
        &'a self,
        event: &'a H::Event,
        delivery: &'a Delivery,
        slot: Pin<&mut Slot<'a, Delivered>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Delivered> {
        slot.start(cx, || {
            let call = DeliveryCall {
                subscriber: &self.subscriber,
                event,
                delivery,
                context: &NO_CONTEXT,
                scope: H::Scope::argument(None)
                    .expect("a subscriber of ephemeral events takes no `Tx`"),
            };
            MapPanic::new(self.layers.around(call), subscriber_panicked)
        })
    }
}

#[cold]
fn subscriber_panicked(panic: &str) -> Delivered {
    Err(SubscriberError::new(format_args!("the subscriber panicked: {panic}")))
}

struct DeliveryCall<'a, H: Subscriber> {
    subscriber: &'a H,
    event: &'a H::Event,
    delivery: &'a Delivery,
    context: &'a Context,
    scope: <H::Scope as Scope>::Argument<'a>,
}

impl<H: Subscriber> Call for DeliveryCall<'_, H> {
    type Message = H::Event;
    type Outcome = Result<(), SubscriberError>;

    fn message(&self) -> &H::Event {
        self.event
    }

    fn context(&self) -> &Context {
        self.context
    }

    fn delivery(&self) -> Option<&Delivery> {
        Some(self.delivery)
    }

    #[inline]
    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        self.subscriber.deliver(self.event, self.delivery, self.scope)
    }
}

/// Delivers a recorded event to `subscriber` inside `layers`. `context` is that of the event.
///
/// # Errors
/// The error of the subscriber, or an error for its panic.
pub async fn deliver_recorded<'a, H: Subscriber, L: Layer>(
    subscriber: &'a H,
    layers: &'a L,
    event: &'a H::Event,
    delivery: &'a Delivery,
    context: &'a Context,
    scope: <H::Scope as Scope>::Argument<'a>,
) -> Result<(), SubscriberError> {
    let call = DeliveryCall { subscriber, event, delivery, context, scope };
    let mut current = CurrentCall::of(context);
    let delivered = current.enter(|| layers.around(call));
    current.scope(MapPanic::new(delivered, subscriber_panicked)).await
}

#[cold]
pub(crate) fn no_handler<M: Message>() -> Fault {
    Fault::new(
        FaultCode::NoHandler,
        format!(
            "this node has no handler for `{}`; add a service that handles it to the builder",
            M::NAME
        ),
    )
}
