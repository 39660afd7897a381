//! What operators ask of subscribers and tables: their state, dead letters, pauses and handovers.

use catga_core::{Fault, Position};
use catga_host::BoxFuture;

use super::Node;
use crate::calls::origin;
use crate::subscribers::{DeadLetterRequest, Expected, SubscriberAdmin};
use crate::views::tables::TableRequests;
use crate::{DeadLetter, HistoryCursor, OwnerlessSubscriber, SubscriberState, SubscriberStatus};

impl Node {
    /// The status of each subscriber.
    pub fn subscribers(&self) -> Vec<SubscriberStatus> {
        let mut all = self.0.subscriptions.status(&self.0.commands);
        for status in &mut all {
            if let SubscriberState::Retrying { error, .. } | SubscriberState::Paused { error } =
                &mut status.state
            {
                self.0.context.error_texts.show(error);
            }
        }
        all
    }

    /// Resumes a paused subscriber. Returns false if none of that name is paused on this node, or if the jobs of this
    /// node are held.
    pub fn resume_subscriber(&self, name: &str) -> bool {
        !self.0.commands.node.supervisor.is_held() && self.0.subscriptions.resume(name)
    }

    /// As [`resume_subscriber`](Self::resume_subscriber), but only if it is [paused at](SubscriberStatus::paused_at)
    /// `event`.
    pub fn resume_subscriber_at(&self, name: &str, event: HistoryCursor) -> bool {
        !self.0.commands.node.supervisor.is_held() && self.subscriber_admin().resume_at(name, event)
    }

    /// Resumes a subscriber that is paused at an event, without delivering that event. Returns false if none of that
    /// name is paused at an event on this node.
    ///
    /// With `each = "cluster"` the event becomes a dead letter. With `each = "node"` this node never gets it.
    ///
    /// A bridge need not be paused: a message or an event that it retries becomes a dead letter at its next failure.
    /// Neither need a subscriber whose event waits for an open breaker.
    pub fn skip_event(&self, subscriber: &str) -> bool {
        self.subscriber_admin().skip_event(subscriber)
    }

    /// As [`skip_event`](Self::skip_event), but only if it is [paused at](SubscriberStatus::paused_at) `event`. So a
    /// repeated call skips no further event.
    pub fn skip_event_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        self.subscriber_admin().skip_event_at(subscriber, event)
    }

    /// Lists the dead letters of `subscriber` in the whole cluster, oldest first. No node needs to run it. If none does,
    /// the list also has the events that it was still retrying. The name of a table works too.
    ///
    /// # Errors
    /// When there is no such subscriber, or no leader confirms the head of the journal.
    pub async fn dead_letters(&self, subscriber: &str) -> Result<Vec<DeadLetter>, Fault> {
        let mut letters = match self.table_requests(subscriber) {
            Some(table) => table.list().await?,
            None => self.subscriber_admin().dead_letters(subscriber).await?,
        };
        letters.iter_mut().for_each(|it| self.0.context.error_texts.show(&mut it.error));
        Ok(letters)
    }

    /// Requests another delivery of the dead letter at `position` and `index`, with as many attempts as a
    /// new event has. After a success the events that wait behind it are delivered, in order.
    ///
    /// When this returns, the request is durable. The owner of the subscriber handles it later.
    ///
    /// # Errors
    /// When there is no such dead letter, or the request was not recorded.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn retry_dead_letter(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
    ) -> Result<(), Fault> {
        self.request(subscriber, (position, index), DeadLetterRequest::Retry, None).await
    }

    /// Requests that the dead letter at `position` and `index` is discarded. The events that wait behind it
    /// are then delivered. A [retry](DeadLetter::is_retried) that has begun may still deliver it; see
    /// [`discard_idle_dead_letter`](Self::discard_idle_dead_letter).
    ///
    /// When this returns, the request is durable, as with a [retry](Self::retry_dead_letter).
    ///
    /// # Errors
    /// When there is no such dead letter, or the request was not recorded.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn discard_dead_letter(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
    ) -> Result<(), Fault> {
        self.request(subscriber, (position, index), DeadLetterRequest::Discard, None).await
    }

    /// As [`retry_dead_letter`](Self::retry_dead_letter), but only if the dead letter still has this number of
    /// [`attempts`](DeadLetter::attempts), and no other request for it is unfinished. So a repeated call retries once.
    ///
    /// # Errors
    /// Also `WrongState` if that does not hold.
    pub async fn retry_idle_dead_letter(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
        attempts: u32,
    ) -> Result<(), Fault> {
        let expected = Some(Expected { attempts: Some(attempts) });
        self.request(subscriber, (position, index), DeadLetterRequest::Retry, expected).await
    }

    /// As [`discard_dead_letter`](Self::discard_dead_letter), but only if the dead letter is not being
    /// [retried](DeadLetter::is_retried), and still has the number of `attempts`, if one is given.
    ///
    /// # Errors
    /// Also `WrongState` if that does not hold.
    pub async fn discard_idle_dead_letter(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
        attempts: Option<u32>,
    ) -> Result<(), Fault> {
        let expected = Some(Expected { attempts });
        self.request(subscriber, (position, index), DeadLetterRequest::Discard, expected).await
    }

    /// Lists the dead letters whose discard is among the last 1,000 requests for `subscriber`, as positions with
    /// indexes. A table discards whole effects, which have no index.
    ///
    /// # Errors
    /// When no leader confirms the head of the journal.
    pub async fn discarded_dead_letters(
        &self,
        subscriber: &str,
    ) -> Result<Vec<(Position, Option<u32>)>, Fault> {
        let position = |offset| self.0.context.position(offset);
        if let Some(table) = self.table_requests(subscriber) {
            let effects = table.discarded().await?;
            return Ok(effects.iter().map(|it| (position(*it), None)).collect());
        }
        let events = self.subscriber_admin().discarded(subscriber).await?;
        Ok(events.iter().map(|&(offset, index)| (position(offset), Some(index))).collect())
    }

    /// Lists the subscribers and bridges that have a cursor, and that neither this node nor a running balanced node
    /// has. [Remove](Self::remove_subscriber) each, or [hand it over](Self::hand_over_subscriber).
    ///
    /// # Errors
    /// When no leader confirms the head of the journal.
    pub async fn ownerless_subscribers(&self) -> Result<Vec<OwnerlessSubscriber>, Fault> {
        self.subscriber_admin().ownerless_subscribers().await
    }

    /// Deletes the cursor and the dead letters of a subscriber or a bridge that the program no longer has. The events
    /// that it has not processed are never delivered. For one with `each = "node"`, call this on each node.
    ///
    /// A cluster-wide subscriber that returns under this name gets no event from before its removal.
    ///
    /// # Errors
    /// `NotFound` without such a cursor. `WrongState` if a member has the subscriber, or does not say whether it has,
    /// and while a module waits for its [hand-over](crate::ImportHandle::hand_over).
    ///
    /// # Cancel safety
    /// After dropping the future, the subscriber may or may not be removed.
    pub async fn remove_subscriber(&self, name: &str) -> Result<(), Fault> {
        if let Some(application) = origin::awaiting_hand_over(&self.0.jobs.calls).await? {
            let message = format!(
                "`{name}` may belong to the module that moves to `{application}`, whose work would be lost; run \
                 `imports hand-over` first"
            );
            return Err(Fault::new(catga_core::FaultCode::WrongState, message));
        }
        self.subscriber_admin().remove_subscriber(name).await
    }

    /// Hands a subscriber or a bridge that the program no longer has over to `successor`, which this node must have.
    ///
    /// With `each = "cluster"`, the successor gets the dead letters with the events behind them, and the events that
    /// neither of the two has processed. When this returns, the request is durable, and the successor's owner handles
    /// it later. If a rollback runs `name` again, it takes the work back.
    ///
    /// With `each = "node"`, the successor continues at the cursor of `name`. Call this on each node.
    ///
    /// # Errors
    /// As [`remove_subscriber`](Self::remove_subscriber). Also `WrongState` if the successor has another `each`, or
    /// does not take the events of the dead letters.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn hand_over_subscriber(&self, name: &str, successor: &str) -> Result<(), Fault> {
        self.subscriber_admin().hand_over_subscriber(name, successor).await
    }

    fn request<'a>(
        &'a self,
        name: &'a str,
        event: (Position, u32),
        request: DeadLetterRequest,
        expected: Option<Expected>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            match self.table_requests(name) {
                Some(table) => table.record(event, request, expected).await,
                None => self.subscriber_admin().request(name, event, request, expected).await,
            }
        })
    }

    fn subscriber_admin(&self) -> SubscriberAdmin<'_> {
        SubscriberAdmin { commands: &self.0.commands, subscriptions: &self.0.subscriptions }
    }

    /// The table `name`. A subscriber with that name comes first; `table:NAME` always means the table.
    fn table_requests(&self, name: &str) -> Option<TableRequests<'_>> {
        let name = match name.strip_prefix("table:") {
            _ if self.0.subscriptions.has_cluster_wide(name) => return None,
            stripped => stripped.unwrap_or(name),
        };
        let table = self.0.tables.0.iter().find(|table| table.definition.name == name)?;
        Some(TableRequests { commands: &self.0.commands, table })
    }
}
