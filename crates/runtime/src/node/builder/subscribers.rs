//! The methods of the [`Builder`] that declare how subscribers, outboxes and inboxes have changed since former releases.

use catga_vocabulary::Layer;

use super::Builder;
use crate::Backend;
use crate::subscribers::renames::declarations::{Renamed, RetiredSubscription};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Declares that the subscriber, outbox or inbox `name` was called `former`. It continues at the cursor of `former`,
    /// with its dead letters and idempotency keys. After a rollback, `former` takes them back.
    ///
    /// Without this or [`retired_subscriber`](Self::retired_subscriber), the start is refused if a subscriber with a
    /// cursor is gone and a new one takes its events.
    #[must_use]
    pub fn renamed_subscriber(mut self, former: &'static str, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.subscriptions.declarations.renamed.push(Renamed { former, name });
        }));
        self
    }

    /// Declares that no subscriber, outbox or inbox of this program continues the work of `name`. A new subscriber may
    /// then get events that `name` has processed. The cursor of `name` stays until an operator removes it.
    #[must_use]
    pub fn retired_subscriber(mut self, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.subscriptions.declarations.retired.push(name);
        }));
        self
    }

    /// Declares that the subscriber or outbox `subscriber` no longer takes the events that are called `event`.
    ///
    /// Without this, it waits at such an event for a release that takes it, so that a rollback loses none.
    #[must_use]
    pub fn retired_subscription(mut self, subscriber: &'static str, event: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            let retired = RetiredSubscription { subscriber, event };
            assembly.subscriptions.declarations.retired_subscriptions.push(retired);
        }));
        self
    }
}
