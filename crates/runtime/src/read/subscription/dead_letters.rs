use std::sync::Arc;

use catga_core::{Fault, FaultCode, Position, StreamName, Timestamp};

use super::Subscriptions;
use super::cause::cause;
use super::cursor::EventPosition;
use super::progress::read_queue;
use super::requests::DeadLetterRequest;
use crate::base::context::check_incarnation;
use crate::command::Commands;

/// An event that a subscriber with `each = "cluster"` failed to process in all attempts, or that a table could not
/// store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The event's name.
    pub event: String,
    /// The position of its effect.
    pub position: Position,
    /// Its index within the effect, from 0.
    pub index: u32,
    /// Its stream.
    pub stream: StreamName,
    /// The number of attempts.
    pub attempts: u32,
    /// The first 500 characters of the last error.
    pub error: String,
    /// The wall time of the last attempt.
    pub at: Timestamp,
    /// The number of later events of its stream that wait behind it.
    pub parked: usize,
}

impl DeadLetter {
    /// The error without its numbers, ids and quoted parts, so that dead letters of one cause can be counted and
    /// retried together.
    ///
    /// `connection refused (os error 111)` becomes `connection refused (os error #)`.
    pub fn cause(&self) -> String {
        cause(&self.error)
    }
}

/// Carries out the requests of operators that concern subscribers, on any node.
pub(crate) struct SubscriberAdmin<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) subscriptions: &'a Subscriptions,
}

impl SubscriberAdmin<'_> {
    pub(crate) async fn dead_letters(&self, subscriber: &str) -> Result<Vec<DeadLetter>, Fault> {
        self.commands.node.confirmed_head(self.commands.node.limits.deadline).await?;
        let queue = read_queue(&*self.commands.node.journal, subscriber).await?;
        if !self.subscriptions.has_cluster_wide(subscriber) && queue.is_none() {
            let message =
                format!("no subscriber with `each = \"cluster\"` is called `{subscriber}`");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        let is_run = self.subscriptions.is_run(subscriber, self.commands);
        let dead_letters = queue.unwrap_or_default().entries.into_iter().filter_map(|entry| {
            let entry = Arc::unwrap_or_clone(entry);
            let failed = entry.dead_letter.filter(|failed| !(failed.is_deferred && is_run))?;
            Some(DeadLetter {
                event: failed.event_name,
                position: self.commands.node.position(failed.position.offset),
                index: failed.position.index,
                stream: entry.stream,
                attempts: failed.attempts,
                error: failed.last_error,
                at: failed.at,
                parked: entry.parked.count(),
            })
        });
        Ok(dead_letters.collect())
    }

    pub(crate) async fn request(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
        request: DeadLetterRequest,
    ) -> Result<(), Fault> {
        self.commands.node.lifecycle.check()?;
        check_incarnation(&*self.commands.node.journal, position)?;
        let event = EventPosition { offset: position.offset, index };
        // The owner need not read the whole queue for each request.
        let is_known = (self.subscriptions.get(subscriber))
            .and_then(|it| it.queue.lock().upgrade())
            .is_some_and(|queue| queue.get(event).is_some_and(|it| !it.is_deferred));
        let is_it = |it: &DeadLetter| it.position == position && it.index == index;
        let exists = is_known || self.dead_letters(subscriber).await?.iter().any(is_it);
        if !self.subscriptions.is_run(subscriber, self.commands) {
            let message = format!(
                "this node does not have the subscriber `{subscriber}`; ask a node that has it, or hand it over"
            );
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        if !exists {
            let message =
                format!("`{subscriber}` has no dead letter at position {position}, index {index}");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        self.commands.append_with_records(request.event(subscriber, event), Vec::new()).await
    }
}
