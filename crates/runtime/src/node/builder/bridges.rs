use catga_core::Layer;

use super::Builder;
use super::assembly::Assembly;
use crate::read::subscription::Subscription;
use crate::{Backend, Inbox, Outbox, StartFault};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Publishes recorded events to a broker; see [`Outbox`].
    #[must_use]
    pub fn publish(mut self, outbox: Outbox) -> Self {
        self.steps.push(Box::new(|assembly| {
            outbox.check(&mut assembly.wiring);
            assembly.claim_bridge(outbox.name);
            assembly.subscriptions.push(Subscription::of_outbox(outbox, assembly.wiring.people()));
        }));
        self
    }

    /// Turns the messages of a broker into commands; see [`Inbox`].
    #[must_use]
    pub fn take(mut self, inbox: Inbox) -> Self {
        self.options.inboxes.push(inbox);
        self
    }
}

impl Assembly {
    /// Called once all services are added.
    pub(super) fn add_inbox(&mut self, inbox: Inbox) {
        inbox.check(&mut self.wiring, &self.catalog);
        self.claim_bridge(inbox.name);
        self.subscriptions.push(Subscription::of_inbox(inbox));
    }

    fn claim_bridge(&mut self, name: &'static str) {
        if name.trim().is_empty() {
            let reason = "it needs a name, under which the journal stores its progress".to_owned();
            self.wiring.faults.push(StartFault::Bridge { name, reason });
        }
        if !self.subscribers.insert(name) {
            self.wiring.faults.push(StartFault::TwoSubscribers { name });
        }
    }
}
