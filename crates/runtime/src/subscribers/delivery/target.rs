//! The receiver of a subscription's events: a subscriber of the program, an outbox or an inbox.
//!
//! [`DeliveryTarget`] erases the type of a subscriber, so that the code which delivers events is compiled only once. It
//! also turns the error of a subscriber into a [`DeliveryError`], which says whether and when to try again.

use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{
    CallSite, Context, Delivery, Fault, FaultCode, Layer, RecordedEvent, Scope, Subscriber,
    SubscriberError, Tx, deliver_recorded,
};
use futures_util::TryFutureExt;

use super::methods::Method;
use crate::base::context::NodeContext;
use crate::base::retry_hints::RetryHints;
use crate::base::work_error::WorkError;
use crate::command::jobs::CurrentWork;
use crate::subscribers::bridges::{BridgeMonitor, Inbox, InboxTarget, OutboxTarget};

/// What a subscription delivers its events to.
pub(crate) enum SubscriptionTarget {
    /// A subscriber of the program, with one method for each type of event.
    Subscriber(Vec<Method>),
    /// An outbox, which publishes the events to a broker.
    Outbox(Box<OutboxTarget>),
    /// An inbox. Its only events are those that record failed messages, which become its dead letters.
    Inbox(Box<InboxTarget>),
}

impl SubscriptionTarget {
    pub(crate) fn inbox(&self) -> Option<&Inbox> {
        if let Self::Inbox(target) = self { Some(&target.inbox) } else { None }
    }

    /// The monitor of an outbox or an inbox. A subscriber has none.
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

    /// True for the option `or_else` of a method.
    fn is_follow_up(&self) -> bool {
        false
    }

    fn name(&self) -> &'static str;

    /// True if `event` has the type that the subscriber takes. An imported event is taken only if the subscriber has
    /// the option `imported_events`.
    fn takes(&self, event: &RecordedEvent) -> bool;

    /// Decodes `event`, and returns the future that runs the layers and the subscriber.
    fn call<'a>(
        &'a self,
        event: &RecordedEvent,
        delivery: &'a Delivery,
        context: &'a Context,
        tx: Option<&'a mut Tx>,
    ) -> Result<BoxFuture<'a, Result<(), SubscriberError>>, DeliveryError>;
}

/// What the idempotency key of a delivery derives from, besides the event.
#[derive(Clone, Copy)]
pub(crate) struct DeliveryOrigin {
    /// The name that the subscriber had at the event's first attempt, so that a rename does not change the key.
    pub(crate) name: &'static str,
    /// The incarnation of the journal in which the event was recorded. Each restore from a backup begins a new one.
    pub(crate) incarnation: u64,
}

impl dyn DeliveryTarget + '_ {
    /// Calls the subscriber once with `event`, and classifies its error.
    pub(crate) fn deliver<'a>(
        &'a self,
        node: &'a NodeContext,
        event: &'a RecordedEvent,
        origin: DeliveryOrigin,
        attempt: u32,
        tx: Option<&'a mut Tx>,
    ) -> BoxFuture<'a, Result<(), DeliveryError>> {
        Box::pin(async move {
            let is_stamped = node.is_stamped(event.meta.position.offset).await;
            let is_stamped = is_stamped.map_err(|fault| DeliveryError::Failed(fault.into()))?;
            let delivery = Delivery::new(origin.name, Some(event.meta.clone()), attempt)
                .recorded_in(origin.incarnation)
                .stamped(is_stamped);
            let mut context = event.meta.context();
            context.failed_attempts = attempt.saturating_sub(1);

            let has_tx = tx.is_some();
            let call = self.call(event, &delivery, &context, tx)?;
            let call = CurrentWork::of_delivery(self.name(), event).handle().scope(call);
            // `CallSite::has_called` works only inside the `scope` below, so read it there and return it with the
            // error.
            let call = call.map_err(|error| (error, CallSite::has_called()));
            let (delivered, postponed_for) = CallSite::Attempt.scope(call).with_tx(has_tx).await;

            let Err((error, has_called)) = delivered else { return Ok(()) };
            let error = WorkError::from(error.into_chain());
            Err(match postponed_for {
                Some(wait) => {
                    let wait = wait.max(error.hints.wait());
                    DeliveryError::Postponed { error, wait, has_called }
                }
                None if is_permanent(error.hints) => DeliveryError::Permanent(error),
                None => DeliveryError::Failed(error),
            })
        })
    }
}

/// Why an event was not delivered.
pub(crate) enum DeliveryError {
    /// The subscriber failed; another attempt may succeed.
    Failed(WorkError),
    /// The subscriber failed, and another attempt would fail in the same way.
    Permanent(WorkError),
    /// A dependency is unavailable, the views of the service lag, or the history cannot be read. The attempt does not
    /// count, and is repeated after `wait`.
    Postponed {
        error: WorkError,
        wait: Duration,
        /// True if the attempt has really called another system, for example as a circuit breaker's trial call.
        has_called: bool,
    },
    /// The event cannot be decoded; another attempt is useless.
    Unreadable(WorkError),
}

impl DeliveryError {
    pub(crate) fn error_mut(&mut self) -> &mut WorkError {
        match self {
            Self::Failed(error) | Self::Permanent(error) | Self::Unreadable(error) => error,
            Self::Postponed { error, .. } => error,
        }
    }
}

/// A subscriber of the program, and the layers that wrap each of its deliveries.
pub(super) struct LayeredSubscriber<H, L> {
    pub(super) subscriber: H,
    pub(super) layers: Arc<L>,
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
            .map_err(|error| DeliveryError::Unreadable(WorkError::plain(error.to_string())))?;

        Ok(Box::pin(async move {
            let scope = H::Scope::argument(tx).expect("a subscriber that takes a `Tx` gets one");
            deliver_recorded(&self.subscriber, &*self.layers, &event, delivery, context, scope)
                .await
        }))
    }
}

/// True if the subscriber has returned a permanent fault.
///
/// The code `denied` is not treated as permanent. A code can be parsed from the start of an error text, and another
/// system's error may begin with "denied" during a mere outage.
fn is_permanent(hints: RetryHints) -> bool {
    hints.code.is_some_and(|code| code != FaultCode::Denied && Fault::new(code, "").is_permanent())
}
