use std::sync::Arc;

use catga_core::{Each, OnFailure};

use super::{FAILED, InboxTarget, OutboxTarget};
use crate::command::catalog::Handlers;
use crate::subscribers::delivery::target::SubscriptionTarget;
use crate::subscribers::{Subscription, Subscriptions};
use crate::{Inbox, Outbox, People};

impl Subscription {
    pub(crate) fn of_outbox(outbox: Outbox, people: People) -> Self {
        let name = outbox.name;
        let from = outbox.from;
        let events = outbox.event_names();
        let target = SubscriptionTarget::Outbox(Box::new(OutboxTarget::new(outbox, people)));
        Self { from, ..Self::of(name, Each::Cluster, events, target) }
    }

    pub(crate) fn of_inbox(inbox: Inbox) -> Self {
        let name = inbox.name;
        let target = SubscriptionTarget::Inbox(Box::new(InboxTarget::new(inbox)));
        Self { on_failure: OnFailure::Pass, ..Self::of(name, Each::Cluster, &[FAILED], target) }
    }
}

impl Subscriptions {
    /// Lets the inboxes run commands, once the node has started.
    pub(crate) fn start_inboxes(&self, handlers: &Arc<Handlers>) {
        for subscription in &self.all {
            if let SubscriptionTarget::Inbox(target) = &subscription.target {
                // A node starts once.
                let _ = target.handlers.set(handlers.clone());
                target.inbox.add_table_to(&handlers.commands.command_tables);
            }
        }
    }
}
