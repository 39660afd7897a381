//! Finds the events that subscribers may still need, so that retention keeps them.

use catga_core::{Fault, Offset, RecordedEvent, StreamName};
use catga_journal::{Filter, Journal};

use super::Subscription;
use super::cursor::{Cursor, EventPosition};
use super::progress::read_queue;
use super::records::RecordKeys;
use crate::read::read_upto::read_upto;

impl Subscription {
    /// The offset up to which no restart or failover redelivers an event. The search stops once it reaches `needed`.
    pub(crate) async fn delivered_upto(
        &self,
        needed: Offset,
        journal: &dyn Journal,
    ) -> Result<Offset, Fault> {
        let mut ahead = Vec::new();
        let cursor = if self.is_cluster_wide() {
            let keys = RecordKeys::of(self.name);
            let record = journal.record(&keys.cursor).await?;
            record.and_then(|record| keys.decode_cursor(&record.value).ok()).map(|stored| {
                // The jump over these ranges is recorded only with the next event, which may never come.
                ahead = stored.coverage.ahead;
                stored.cursor
            })
        } else {
            match self.node_cursor.get() {
                Some(stored) => stored.synced().await,
                None => Some(Cursor::at(self.status.lock().cursor)),
            }
        };
        let Some(cursor) = cursor else { return Ok(Offset::ZERO) };
        let is_read = |event: &RecordedEvent| {
            let position = EventPosition::of(event);
            cursor.is_past(position) || ahead.iter().any(|range| range.contains(position))
        };
        read_upto(journal, (cursor.upto, needed), &Filter::Names(self.events), is_read).await
    }
}

/// The streams of which `subscriber` has a dead letter or a parked event.
pub(crate) async fn streams_with_dead_letters(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Vec<StreamName>, Fault> {
    let queue = read_queue(journal, subscriber).await?.unwrap_or_default();
    Ok(queue.entries.iter().map(|entry| entry.stream.clone()).collect())
}
