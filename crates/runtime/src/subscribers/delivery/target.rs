use std::sync::Arc;
use std::time::Duration;

use catga_core::{
    CallSite, Context, Delivery, Fault, FaultCode, Layer, RecordedEvent, Scope, Subscriber,
    SubscriberError, Tx, deliver_recorded,
};
use catga_host::BoxFuture;
use futures_util::TryFutureExt;

use super::methods::Method;
use crate::base::error_marks::Marks;
use crate::command::sends::CurrentJob;
use crate::subscribers::bridges::{BridgeMonitor, Inbox, InboxTarget, OutboxTarget};

/// What a subscription delivers its events to.
pub(crate) enum SubscriptionTarget {
    Subscriber(Vec<Method>),
    Outbox(Box<OutboxTarget>),
    Inbox(Box<InboxTarget>),
}

impl SubscriptionTarget {
    pub(crate) fn inbox(&self) -> Option<&Inbox> {
        if let Self::Inbox(target) = self { Some(&target.inbox) } else { None }
    }

    /// None for a subscriber.
    pub(crate) fn monitor(&self) -> Option<&BridgeMonitor> {
        match self {
            Self::Subscriber(_) => None,
            Self::Outbox(target) => Some(&target.monitor),
            Self::Inbox(target) => Some(&target.monitor),
        }
    }
}

/// A type-erased subscriber with its layers.
pub(crate) trait DeliveryTarget: Send + Sync {
    /// True if the subscriber takes a [`Tx`].
    fn records(&self) -> bool;

    fn name(&self) -> &'static str;

    /// True if `event` has the type of the subscriber's event.
    fn takes(&self, event: &RecordedEvent) -> bool;

    /// Decodes `event`. The future runs the layers and the subscriber.
    fn call<'a>(
        &'a self,
        event: &RecordedEvent,
        delivery: &'a Delivery,
        context: &'a Context,
        tx: Option<&'a mut Tx>,
    ) -> Result<BoxFuture<'a, Result<(), SubscriberError>>, DeliveryError>;
}

impl dyn DeliveryTarget + '_ {
    /// Makes one attempt at `event`. Its key derives from a name of the subscriber, and an incarnation.
    pub(crate) fn deliver<'a>(
        &'a self,
        event: &'a RecordedEvent,
        (name, incarnation): (&'static str, u64),
        attempt: u32,
        tx: Option<&'a mut Tx>,
    ) -> BoxFuture<'a, Result<(), DeliveryError>> {
        Box::pin(async move {
            let delivery =
                Delivery::new(name, Some(event.meta.clone()), attempt).recorded_in(incarnation);
            let context = event.meta.context();
            let delivered = self.call(event, &delivery, &context, tx)?;
            let delivered = CurrentJob::of_delivery(self.name(), event).handle().scope(delivered);
            let delivered = delivered.map_err(|error| (error.to_string(), CallSite::has_called()));
            let (delivered, postponed) = CallSite::Attempt.scope(delivered).await;
            delivered.map_err(|(error, has_called)| match postponed {
                Some(wait) => {
                    let wait = wait.max(Marks::of(&error).wait);
                    DeliveryError::Postponed { error, wait, has_called }
                }
                None if is_permanent_fault(&error) => DeliveryError::Permanent(error),
                None => DeliveryError::Failed(error),
            })
        })
    }
}

/// Why an event was not delivered.
pub(crate) enum DeliveryError {
    /// The subscriber failed; another attempt may succeed.
    Failed(String),
    /// The subscriber failed, and another attempt would fail in the same way.
    Permanent(String),
    /// A dependency is unavailable, or the views of the service lag. The attempt does not count, and is repeated
    /// after `wait`.
    Postponed { error: String, wait: Duration, has_called: bool },
    /// The event cannot be decoded; another attempt is useless.
    Unreadable(String),
}

impl DeliveryError {
    pub(super) fn reason_mut(&mut self) -> &mut String {
        match self {
            Self::Failed(error) | Self::Permanent(error) | Self::Unreadable(error) => error,
            Self::Postponed { error, .. } => error,
        }
    }
}

pub(super) struct LayeredSubscriber<H, L> {
    pub(crate) subscriber: H,
    pub(crate) layers: Arc<L>,
}

impl<H: Subscriber, L: Layer> DeliveryTarget for LayeredSubscriber<H, L> {
    fn records(&self) -> bool {
        H::Scope::RECORDS
    }

    fn name(&self) -> &'static str {
        H::NAME
    }

    fn takes(&self, event: &RecordedEvent) -> bool {
        event.is::<H::Event>() && (H::IMPORTED_EVENTS || !event.is_imported())
    }

    fn call<'a>(
        &'a self,
        event: &RecordedEvent,
        delivery: &'a Delivery,
        context: &'a Context,
        tx: Option<&'a mut Tx>,
    ) -> Result<BoxFuture<'a, Result<(), SubscriberError>>, DeliveryError> {
        let event = event
            .decode::<H::Event>()
            .map_err(|error| DeliveryError::Unreadable(error.to_string()))?;
        Ok(Box::pin(async move {
            let scope = H::Scope::argument(tx).expect("a subscriber that takes a `Tx` gets one");
            let subscriber = &self.subscriber;
            let layers = &*self.layers;
            deliver_recorded(subscriber, layers, &event, delivery, context, scope).await
        }))
    }
}

/// True if the subscriber has returned a permanent fault.
///
/// `denied` does not count: the errors of other systems begin with that word too, and may be an outage.
fn is_permanent_fault(error: &str) -> bool {
    let code = Marks::of(error).code;
    code.is_some_and(|code| code != FaultCode::Denied && Fault::new(code, "").is_permanent())
}
