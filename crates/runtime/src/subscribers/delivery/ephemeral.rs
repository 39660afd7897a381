//! Gives a time limit to a subscriber of ephemeral events.
//!
//! An ephemeral event is not recorded. `node.publish(event)` calls its subscribers one after the other, in the task of
//! the publisher. Without a limit, a subscriber that hangs would keep the event from all later subscribers.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_vocabulary::{Delivery, Scope, Subscriber, SubscriberError};
use futures_util::FutureExt;

use crate::base::context::NodeContext;
use crate::base::telemetry::Profiler;

/// Wraps a subscriber, so that a delivery fails once it exceeds the `attempt_timeout`.
pub(crate) struct TimeLimited<T> {
    subscriber: T,
    host: Arc<dyn Host>,
    limit: Duration,
    profiler: Arc<Profiler>,
}

impl<T: Subscriber> TimeLimited<T> {
    pub(crate) fn new(subscriber: T, node: &NodeContext) -> Self {
        let limit = T::ATTEMPT_TIMEOUT.unwrap_or(node.limits.attempt_timeout);
        Self {
            subscriber,
            host: node.host.clone(),
            limit,
            profiler: node.supervisor.profiler.clone(),
        }
    }

    #[cold]
    fn timed_out(&self) -> SubscriberError {
        let name = T::NAME;
        let limit = self.limit;
        SubscriberError::new(format_args!("`{name}` timed out after {limit:?} (`attempt_timeout`)"))
    }
}

impl<T: Subscriber> Subscriber for TimeLimited<T> {
    type Event = T::Event;
    type Scope = T::Scope;
    const NAME: &'static str = T::NAME;

    fn deliver<'a>(
        &'a self,
        event: &'a Self::Event,
        delivery: &'a Delivery,
        scope: <Self::Scope as Scope>::Argument<'a>,
    ) -> impl Future<Output = Result<(), SubscriberError>> + Send + 'a {
        let call = self.subscriber.deliver(event, delivery, scope);
        let profiled = self.profiler.timed("subscriber", T::NAME, call);
        timeout(&*self.host, self.limit, profiled)
            .map(|in_time| in_time.unwrap_or_else(|_elapsed| Err(self.timed_out())))
    }
}
