//! Wraps an outbox or an inbox in a [`Subscription`], so that the node runs it like a cluster-wide subscriber. Also
//! gives the inboxes the node's handlers at the start.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{Each, Fault, OnFailure};

use super::inbox::failed_message::FAILED;
use super::{InboxTarget, OutboxTarget};
use crate::command::Commands;
use crate::command::catalog::Handlers;
use crate::subscribers::delivery::target::SubscriptionTarget;
use crate::subscribers::{Subscription, Subscriptions};
use crate::{Inbox, Outbox, People};

impl Subscription {
    /// Subscribes an outbox to the events that it publishes.
    pub(crate) fn of_outbox(outbox: Outbox, people: People) -> Self {
        let name = outbox.name;
        let from = outbox.from;
        let events = outbox.event_names();
        let target = SubscriptionTarget::Outbox(Box::new(OutboxTarget::new(outbox, people)));
        Self { from, ..Self::of(name, Each::Cluster, events, target) }
    }

    /// An inbox records each failed message as an event. This subscribes the inbox to those events, so that it can make
    /// dead letters of them.
    pub(crate) fn of_inbox(inbox: Inbox) -> Self {
        let name = inbox.name;
        let target = SubscriptionTarget::Inbox(Box::new(InboxTarget::new(inbox)));
        // Use `Pass`, so that a dead letter does not block the later events of its stream: all failed messages of an
        // inbox share one stream.
        Self { on_failure: OnFailure::Pass, ..Self::of(name, Each::Cluster, &[FAILED], target) }
    }
}

impl Subscriptions {
    /// Holds the journal if the database of an inbox has gone back. Returns a task for the later checks of each.
    pub(crate) async fn check_databases(
        &self,
        commands: &Arc<Commands>,
    ) -> Result<Vec<BoxFuture<'static, ()>>, Fault> {
        let mut watches = Vec::new();
        let mut tasks = Vec::<BoxFuture<'static, ()>>::new();
        for subscription in &self.all {
            let SubscriptionTarget::Inbox(target) = &subscription.target else { continue };
            let Some(watch) = &target.database else { continue };
            target.inbox.check_database(commands).await?;
            watches.push(watch.clone());

            let subscription = subscription.clone();
            let commands = commands.clone();
            tasks.push(Box::pin(async move {
                if let SubscriptionTarget::Inbox(target) = &subscription.target {
                    target.keep_checking(&commands).await;
                }
            }));
        }
        commands.pauses.databases.get_or_init(|| watches);
        Ok(tasks)
    }

    /// Gives the inboxes the node's handlers, once the node has started. No inbox takes a message before this call.
    pub(crate) fn start_inboxes(&self, handlers: &Arc<Handlers>) {
        for subscription in &self.all {
            if let SubscriptionTarget::Inbox(target) = &subscription.target {
                // `set` fails only on a second call, and a node starts once.
                let _ = target.handlers.set(handlers.clone());
                target.inbox.add_table_to(&handlers.commands.command_tables);
            }
        }
    }
}
