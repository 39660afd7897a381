use std::any::Any;

use crate::{Answer, Context, Delivery, DomainError, Failure, Fault, Message, SubscriberError};

/// Middleware around calls, such as authorization, validation, limits or metrics.
///
/// An *edge layer* runs once per call, on the node that was called; its rejections are not recorded. A
/// *handler layer* wraps each attempt of a handler and each delivery to a subscriber. The first layer is the
/// outermost. A layer can read the message and the context, but change neither. No layer wraps projections or outboxes.
///
/// ```
/// # use catga_vocabulary::*;
/// struct OnlyKnownCallers;
///
/// impl Layer for OnlyKnownCallers {
///     async fn around<C: Call>(&self, call: C) -> C::Outcome {
///         if call.context().principal.is_none() {
///             return C::Outcome::fault(Fault::denied("authenticate first"));
///         }
///         call.proceed().await
///     }
/// }
/// ```
pub trait Layer: Send + Sync + 'static {
    /// Wraps one call: runs code before, after or instead of [`proceed`](Call::proceed).
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send;
}

/// A call inside a [`Layer`].
///
/// # Example
/// ```
/// # use catga::{Call, Layer};
/// struct Logged;
///
/// impl Layer for Logged {
///     async fn around<C: Call>(&self, call: C) -> C::Outcome {
///         println!("{} by {:?}", call.name(), call.context().principal);
///         call.proceed().await
///     }
/// }
/// ```
pub trait Call: Sized + Send {
    /// The command, query or event.
    type Message: Message;
    /// The result of the call.
    type Outcome: Settled;

    /// The message.
    fn message(&self) -> &Self::Message;

    /// The context of the call.
    fn context(&self) -> &Context;

    /// Calls the next layer, or the handler after the last one.
    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send;

    /// The subscriber and the attempt, if the call delivers an event; none for a command or a query.
    fn delivery(&self) -> Option<&Delivery> {
        None
    }

    /// The name of the message.
    fn name(&self) -> &'static str {
        Self::Message::NAME
    }

    /// The message, if it has the type `T`.
    fn message_as<T: Message>(&self) -> Option<&T> {
        (self.message() as &dyn Any).downcast_ref()
    }
}

/// The result of a call inside a [`Layer`].
///
/// # Example
/// ```
/// # use catga::{Call, Fault, Layer, Settled};
/// struct Closed;
///
/// impl Layer for Closed {
///     async fn around<C: Call>(&self, _call: C) -> C::Outcome {
///         C::Outcome::fault(Fault::denied("the shop is closed"))
///     }
/// }
/// ```
pub trait Settled: Send {
    /// Success, rejection or fault.
    fn class(&self) -> Class<'_>;

    /// Creates the result with which a layer fails a call.
    fn fault(fault: Fault) -> Self;
}

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class<'a> {
    /// The call succeeded.
    Done,
    /// The domain rejected the call, with this code.
    Refused(&'static str),
    /// The call failed.
    Failed(&'a Fault),
    /// A subscriber failed with this error and gets the event again.
    Undelivered(&'a str),
}

impl<R: Send, E: DomainError> Settled for Answer<R, E> {
    fn class(&self) -> Class<'_> {
        match self {
            Ok(_) => Class::Done,
            Err(Failure::Domain(error)) => Class::Refused(error.code()),
            Err(Failure::Fault(fault)) => Class::Failed(fault),
        }
    }

    fn fault(fault: Fault) -> Self {
        Err(Failure::Fault(fault))
    }
}

impl Settled for Result<(), SubscriberError> {
    fn class(&self) -> Class<'_> {
        match self {
            Ok(()) => Class::Done,
            Err(error) => Class::Undelivered(error.reason()),
        }
    }

    fn fault(fault: Fault) -> Self {
        Err(SubscriberError::new(fault))
    }
}

/// A layer that does nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Identity;

impl Layer for Identity {
    #[inline]
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        call.proceed()
    }
}

/// Two nested layers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stack<Outer, Inner> {
    outer: Outer,
    inner: Inner,
}

impl<Outer, Inner> Stack<Outer, Inner> {
    /// Wraps `inner` in `outer`.
    pub const fn new(outer: Outer, inner: Inner) -> Self {
        Self { outer, inner }
    }
}

impl<Outer: Layer, Inner: Layer> Layer for Stack<Outer, Inner> {
    #[inline]
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        self.outer.around(InnerCall { inner: &self.inner, call })
    }
}

/// Wraps a call, so that `proceed` enters the inner layer.
struct InnerCall<'a, Inner, C> {
    inner: &'a Inner,
    call: C,
}

impl<Inner: Layer, C: Call> Call for InnerCall<'_, Inner, C> {
    type Message = C::Message;
    type Outcome = C::Outcome;

    fn message(&self) -> &Self::Message {
        self.call.message()
    }

    fn context(&self) -> &Context {
        self.call.context()
    }

    fn delivery(&self) -> Option<&Delivery> {
        self.call.delivery()
    }

    #[inline]
    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        self.inner.around(self.call)
    }
}

impl<L: Layer> Layer for std::sync::Arc<L> {
    #[inline]
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        (**self).around(call)
    }
}
