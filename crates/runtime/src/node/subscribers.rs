//! The methods of [`Node`] by which operators manage subscribers: they show the status, resume a paused subscriber,
//! and remove or hand over a subscriber that the program no longer has. The work itself is done by [`SubscriberAdmin`].

use catga_vocabulary::{Fault, FaultCode};

use super::Node;
use crate::calls::origin;
use crate::subscribers::SubscriberAdmin;
use crate::{HistoryCursor, OwnerlessSubscriber, SubscriberState, SubscriberStatus};

impl Node {
    /// The status of each subscriber.
    pub fn subscribers(&self) -> Vec<SubscriberStatus> {
        let mut all = self.0.subscriptions.status(&self.0.commands);
        // The errors may be stored encrypted.
        for status in &mut all {
            if let SubscriberState::Retrying { error, .. } | SubscriberState::Paused { error } =
                &mut status.state
            {
                self.0.context.error_texts.show(error);
            }
        }
        all
    }

    /// Resumes a paused subscriber. Returns false if no subscriber of that name is paused on this node, or if this node
    /// was started with CATGA_HOLD_JOBS.
    pub fn resume_subscriber(&self, name: &str) -> bool {
        !self.0.context.supervisor.is_in_safe_mode() && self.0.subscriptions.resume(name)
    }

    /// As [`resume_subscriber`](Self::resume_subscriber), but only if the subscriber is
    /// [paused at](SubscriberStatus::paused_at) `event`.
    pub fn resume_subscriber_at(&self, name: &str, event: HistoryCursor) -> bool {
        !self.0.context.supervisor.is_in_safe_mode()
            && self.subscriber_admin().resume_at(name, event)
    }

    /// Resumes a subscriber that is paused at an event, without delivering that event. Returns false if no subscriber
    /// of that name is paused at an event on this node.
    ///
    /// With `each = "cluster"` the event becomes a dead letter. With `each = "node"` this node never gets it.
    ///
    /// This also works on a bridge that is not paused: the message or event that the bridge is retrying becomes a dead
    /// letter at its next failure. The same holds for a subscriber whose event waits because a circuit breaker is open.
    pub fn skip_event(&self, subscriber: &str) -> bool {
        self.subscriber_admin().skip_event(subscriber)
    }

    /// As [`skip_event`](Self::skip_event), but only if the subscriber is [paused at](SubscriberStatus::paused_at)
    /// `event`. So a repeated call skips no further event.
    pub fn skip_event_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        self.subscriber_admin().skip_event_at(subscriber, event)
    }

    /// Lists the subscribers and bridges that still have a cursor, although neither this node nor any running balanced
    /// node has them in its program. [Remove](Self::remove_subscriber) each, or
    /// [hand it over](Self::hand_over_subscriber).
    ///
    /// # Errors
    /// When no leader confirms the head of the journal.
    pub async fn ownerless_subscribers(&self) -> Result<Vec<OwnerlessSubscriber>, Fault> {
        self.subscriber_admin().ownerless_subscribers().await
    }

    /// Deletes the cursor and the dead letters of a subscriber or a bridge that the program no longer has. The events
    /// that it has not processed are never delivered. For a subscriber with `each = "node"`, call this on each node.
    ///
    /// If a later release adds a cluster-wide subscriber of this name again, it gets no event from before the removal.
    ///
    /// # Errors
    /// `NotFound` without such a cursor. `WrongState` if a member still has the subscriber, or does not report which
    /// subscribers it has. Also `WrongState` while a module that moves to another application waits for its
    /// [hand-over](crate::ImportHandle::hand_over).
    ///
    /// # Cancel safety
    /// After dropping the future, the subscriber may or may not be removed.
    pub async fn remove_subscriber(&self, name: &str) -> Result<(), Fault> {
        if let Some(application) = origin::awaiting_hand_over(&self.0.scheduling.calls).await? {
            let message = format!(
                "`{name}` may belong to the module that moves to `{application}`, whose work would be lost; run \
                 `imports hand-over` first"
            );
            return Err(Fault::new(FaultCode::WrongState, message));
        }
        self.subscriber_admin().remove_subscriber(name).await
    }

    /// Passes the unfinished work of `name`, a subscriber or a bridge that the program no longer has, to `successor`.
    /// This node must have `successor`.
    ///
    /// With `each = "cluster"`, the successor gets the dead letters of `name`, the events that wait behind them, and
    /// the events that neither subscriber has processed. When this returns, the request is durable, and the node that
    /// runs the successor carries it out later. If a rollback runs `name` again, that subscriber takes its work back.
    ///
    /// A successor whose stored cursor does not say where it began gets only the dead letters and the events behind
    /// them.
    ///
    /// With `each = "node"`, the successor continues at the cursor of `name`. Call this on each node.
    ///
    /// # Errors
    /// As [`remove_subscriber`](Self::remove_subscriber). Also `WrongState` if the two differ in their `each` option,
    /// or if the successor does not handle the event types of the dead letters.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn hand_over_subscriber(&self, name: &str, successor: &str) -> Result<(), Fault> {
        self.subscriber_admin().hand_over_subscriber(name, successor).await
    }

    pub(crate) fn subscriber_admin(&self) -> SubscriberAdmin<'_> {
        SubscriberAdmin { commands: &self.0.commands, subscriptions: &self.0.subscriptions }
    }
}
