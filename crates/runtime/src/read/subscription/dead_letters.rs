use catga_core::{Fault, FaultCode, Position, StreamName, Timestamp};

use super::cause::cause;
use super::cursor::EventPosition;
use super::records::RecordKeys;
use super::requests::DeadLetterRequest;
use crate::Node;
use crate::node::{check_incarnation, shutting_down};
use crate::read::tables::TableRequests;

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

/// The dead letters of subscribers with `each = "cluster"`, on any node. The name of a table works too.
impl Node {
    /// Lists the dead letters of `subscriber` in the whole cluster, oldest first. No node needs to run it. If none does,
    /// the list also has the events that it was still retrying.
    ///
    /// # Errors
    /// When there is no such subscriber, or no leader confirms the head of the journal.
    pub async fn dead_letters(&self, subscriber: &str) -> Result<Vec<DeadLetter>, Fault> {
        if let Some(table) = TableRequests::of(self, subscriber) {
            return table.list().await;
        }
        let inner = &self.0;
        inner.confirmed_head(inner.limits.deadline).await?;
        let keys = RecordKeys::of(subscriber);
        if !inner.subscriptions.has_cluster_wide(subscriber)
            && inner.journal.record(&keys.cursor).await?.is_none()
        {
            let message =
                format!("no subscriber with `each = \"cluster\"` is called `{subscriber}`");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        let Some(record) = inner.journal.record(&keys.queue).await? else { return Ok(Vec::new()) };
        let queue = keys.decode_queue(&record.value);
        let queue = queue.map_err(|why| Fault::new(FaultCode::Unreadable, why.to_string()))?;
        let is_run = inner.subscriptions.is_run(subscriber, &inner.committer);
        let dead_letters = queue.entries.into_iter().filter_map(|entry| {
            let failed = entry.dead_letter.filter(|failed| !(failed.is_deferred && is_run))?;
            Some(DeadLetter {
                event: failed.event_name,
                position: inner.position_at(failed.position.offset),
                index: failed.position.index,
                stream: entry.stream,
                attempts: failed.attempts,
                error: failed.last_error,
                at: failed.at,
                parked: entry.parked.len(),
            })
        });
        Ok(dead_letters.collect())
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
        self.request(subscriber, position, index, DeadLetterRequest::Retry).await
    }

    /// Requests that the dead letter at `position` and `index` is discarded. The events that wait behind it
    /// are then delivered.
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
        self.request(subscriber, position, index, DeadLetterRequest::Discard).await
    }

    async fn request(
        &self,
        subscriber: &str,
        position: Position,
        index: u32,
        request: DeadLetterRequest,
    ) -> Result<(), Fault> {
        if let Some(table) = TableRequests::of(self, subscriber) {
            return table
                .record(position, index, matches!(request, DeadLetterRequest::Discard))
                .await;
        }
        if !self.is_running() {
            return Err(shutting_down());
        }
        check_incarnation(&*self.0.journal, position)?;
        let dead_letters = self.dead_letters(subscriber).await?;
        if !self.0.subscriptions.is_run(subscriber, &self.0.committer) {
            let message = format!(
                "this node does not have the subscriber `{subscriber}`; ask a node that has it, or hand it over"
            );
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        if !dead_letters.iter().any(|it| it.position == position && it.index == index) {
            let message =
                format!("`{subscriber}` has no dead letter at position {position}, index {index}");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        let event = EventPosition { offset: position.offset, index };
        self.0.committer.append_with_records(request.event(subscriber, event), Vec::new()).await
    }
}
