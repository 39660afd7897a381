//! Finds the events that subscribers may still need, so that retention keeps them.

use catga_core::{Fault, Offset, RecordedEvent, StreamName};
use catga_journal::{Filter, Journal};

use super::cursor::{Cursor, EventPosition};
use super::progress::read_queue;
use super::records::{RecordKeys, StoredCursor};
use crate::command::Commands;
use crate::history::search::read_upto;
use crate::subscribers::renames::ownerless::runs_on_balanced_node;
use crate::subscribers::{Subscription, recorded_subscribers};

impl Subscription {
    /// The offset up to which no restart or failover redelivers an event. The search stops once it reaches `needed`.
    pub(crate) async fn delivered_upto(
        &self,
        needed: Offset,
        journal: &dyn Journal,
    ) -> Result<Offset, Fault> {
        let mut stored = Vec::new();
        for name in self.cursor_names() {
            stored.extend(self.stored_cursor(name, needed, journal).await?.map(|it| (name, it)));
        }
        let of = |name| stored.iter().find(|it| it.0 == name).map(|it| &it.1);
        let Some(own) = of(self.name) else { return Ok(Offset::ZERO) };
        let is_read = |event: &RecordedEvent| {
            let position = EventPosition::of(event);
            let StoredCursor { cursor, coverage, .. } =
                self.past_name_of(event).and_then(of).unwrap_or(own);
            // The jump over these ranges is recorded only with the next event, which may never come.
            cursor.is_past(position) || coverage.ahead.iter().any(|range| range.contains(position))
        };
        let after = stored.iter().map(|it| it.1.cursor.upto).min().unwrap_or_default();
        read_upto(journal, (after, needed), &Filter::Names(self.events), &is_read).await
    }

    async fn stored_cursor(
        &self,
        name: &str,
        needed: Offset,
        journal: &dyn Journal,
    ) -> Result<Option<StoredCursor>, Fault> {
        if self.is_cluster_wide() {
            let keys = RecordKeys::of(name);
            let record = journal.record(&keys.cursor).await?;
            return Ok(record.and_then(|record| keys.decode_cursor(&record.value).ok()));
        }
        let cursor = match self.node_cursor_of(Some(name)) {
            Some(stored) => stored.synced(needed).await,
            None => Some(Cursor::at(self.status.lock().cursor)),
        };
        Ok(cursor.map(|cursor| StoredCursor { cursor, ..StoredCursor::default() }))
    }
}

/// The cursors in the journal of the subscribers that are not `own`, and that no balanced node runs. A cursor does not
/// name the events of its subscriber, so a hand-over may need all later ones.
pub(crate) async fn ownerless_cursors(
    commands: &Commands,
    own: &[String],
) -> Result<Vec<(String, Offset)>, Fault> {
    let journal = &*commands.node.journal;
    let mut cursors = Vec::new();
    for name in recorded_subscribers(journal).await? {
        if own.contains(&name) || runs_on_balanced_node(commands, &name) {
            continue;
        }
        let keys = RecordKeys::of(&name);
        if let Some(record) = journal.record(&keys.cursor).await? {
            let stored = keys.decode_cursor(&record.value).unwrap_or_default();
            cursors.push((name, stored.cursor.upto));
        }
    }
    Ok(cursors)
}

/// The streams of which `subscriber` has a dead letter or a parked event.
pub(crate) async fn streams_with_dead_letters(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Vec<StreamName>, Fault> {
    let queue = read_queue(journal, subscriber).await?.unwrap_or_default();
    Ok(queue.entries.iter().map(|entry| entry.stream.clone()).collect())
}

/// The offset of the oldest event that is a dead letter of any subscriber.
pub(crate) async fn oldest_dead_letter(journal: &dyn Journal) -> Result<Option<Offset>, Fault> {
    let mut oldest = None;
    for name in recorded_subscribers(journal).await? {
        let queue = read_queue(journal, &name).await?.unwrap_or_default();
        oldest = queue.failed().map(|it| it.position.offset).chain(oldest).min();
    }
    Ok(oldest)
}
