//! Finds the events that subscribers may still need, so that retention keeps them.
//!
//! A subscriber needs the events after its stored cursor, since it continues there after a restart or a failover. It
//! also needs its dead letters and the *parked* events, which wait behind a dead letter of their stream.

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};

use super::cursor::{Cursor, EventPosition};
use super::records::{RecordKeys, StoredCursor};
use crate::command::Commands;
use crate::history::search::read_upto;
use crate::subscribers::dead_letters::overflow::{ALL, read_with_overflow};
use crate::subscribers::renames::ownerless::runs_on_balanced_node;
use crate::subscribers::{Subscription, recorded_subscribers};

/// The cursor that is stored under the current name of a subscriber, or under the `past_name` of one of its methods.
struct NamedCursor {
    name: &'static str,
    stored: StoredCursor,
}

/// The offset up to which `subscription` is done with all events, even after a restart or a failover.
///
/// The result may lie beyond the stored cursor, if the events in between are not for that subscriber. `needed` is
/// the offset up to which retention wants to forget events. The search for the subscriber's next event may stop
/// there.
pub(crate) async fn delivered_upto(
    subscription: &Subscription,
    needed: Offset,
    journal: &dyn Journal,
) -> Result<Offset, Fault> {
    let mut cursors = Vec::new();
    for name in subscription.cursor_names() {
        if let Some(stored) = stored_cursor(subscription, name, needed, journal).await? {
            cursors.push(NamedCursor { name, stored });
        }
    }
    let cursor_of = |name| {
        let named = cursors.iter().find(|named| named.name == name)?;
        Some(&named.stored)
    };
    let Some(own) = cursor_of(subscription.name) else { return Ok(Offset::ZERO) };

    let is_processed = |event: &RecordedEvent| {
        let position = EventPosition::of(event);
        // If the method that handles this event has a `past_name` with a cursor, use that cursor.
        let StoredCursor { cursor, coverage, .. } =
            subscription.past_name_of(event).and_then(cursor_of).unwrap_or(own);
        // `coverage.ahead` has the ranges beyond the cursor that are already processed, so their events count too.
        // The stored cursor passes such a range only with the next event, which may never come.
        cursor.is_past(position) || coverage.ahead.iter().any(|range| range.contains(position))
    };
    let earliest = cursors.iter().map(|named| named.stored.cursor.upto).min();
    let stored = earliest.unwrap_or_default();
    let filter = Filter::Names(subscription.events_of_all_releases());
    read_upto(journal, stored, needed, &filter, &is_processed).await
}

/// The cursor under `name` at which the subscriber would continue; `None` if it is missing or unusable.
async fn stored_cursor(
    subscription: &Subscription,
    name: &str,
    needed: Offset,
    journal: &dyn Journal,
) -> Result<Option<StoredCursor>, Fault> {
    if subscription.is_cluster_wide() {
        let keys = RecordKeys::of(name);
        let record = journal.record(&keys.cursor).await?;
        return Ok(record.and_then(|record| keys.decode_cursor(&record.value).ok()));
    }

    let cursor = match subscription.node_cursor_of(Some(name)) {
        Some(file) => file.synced(needed).await,
        // This node stores no cursors, so only the cursor in memory can hold events back.
        None => Some(Cursor::at(subscription.status.lock().cursor)),
    };
    Ok(cursor.map(|cursor| StoredCursor { cursor, ..StoredCursor::default() }))
}

/// The name and the cursor of each *ownerless* subscriber: one that has a cursor in the journal, but that no node seems
/// to run. It is not among this node's `own` subscribers, nor, with balanced execution, among those of a reachable
/// peer.
///
/// An operator may later hand such a cursor over to a renamed subscriber. The cursor does not say which types of events
/// that subscriber takes, so all events after it must be kept.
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
            // An undecodable cursor counts as offset 0, which keeps all events.
            let stored = keys.decode_cursor(&record.value).unwrap_or_default();
            cursors.push((name, stored.cursor.upto));
        }
    }
    Ok(cursors)
}

/// The streams in which `subscriber` has a failed or a parked event.
pub(crate) async fn streams_with_dead_letters(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<Vec<StreamName>, Fault> {
    let recorded = read_with_overflow(journal, subscriber, ALL, usize::MAX).await?;
    let entries = recorded.iter().flat_map(|recorded| &recorded.progress.queue().entries);
    Ok(entries.map(|entry| entry.stream.clone()).collect())
}

/// The offset of the oldest failed event of any subscriber, whether it is a dead letter or is still being retried.
pub(crate) async fn oldest_dead_letter(journal: &dyn Journal) -> Result<Option<Offset>, Fault> {
    let mut oldest = None;
    for name in recorded_subscribers(journal).await? {
        let Some(recorded) = read_with_overflow(journal, &name, ALL, 1).await? else { continue };
        let offsets = recorded.progress.queue().failed().map(|failed| failed.position.offset);
        oldest = offsets.chain(oldest).min();
    }
    Ok(oldest)
}
