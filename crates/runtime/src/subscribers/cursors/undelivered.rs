//! Counts the events that a subscriber or a bridge has not processed yet, for the report of an export.

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, RecordedEvent};

use super::cursor::EventPosition;
use super::progress::{read_progress, read_queue};
use super::reader::progress_from_status;
use crate::base::race::yield_now;
use crate::subscribers::{PAGE, Subscription};

/// The events after the cursor of one subscriber.
pub(crate) struct DueEvents {
    pub(crate) subscriber: &'static str,
    pub(crate) count: u64,
    /// True if counting has stopped before the head of the journal.
    pub(crate) is_partial: bool,
}

/// Counts the events that `subscription` takes and has not attempted, among about `scanned_max` events. For
/// `each = "node"`, these are the events of this node.
pub(crate) async fn due_events(
    subscription: &Subscription,
    journal: &dyn Journal,
    scanned_max: usize,
) -> Result<DueEvents, Fault> {
    let mut due = DueEvents { subscriber: subscription.name, count: 0, is_partial: false };
    if subscription.events.is_empty() {
        return Ok(due);
    }

    let recorded = if subscription.is_cluster_wide() {
        read_progress(journal, subscription.name).await?
    } else {
        None
    };
    let progress =
        recorded.map_or_else(|| progress_from_status(subscription), |recorded| recorded.progress);
    let takes_imported = subscription.takes_imported_events();
    let is_due = |event: &&RecordedEvent| {
        progress.is_due(EventPosition::of(event)) && (takes_imported || !event.is_imported())
    };

    let head = journal.applied().get();
    let filter = Filter::Names(subscription.events);
    let mut after = progress.cursor.upto;
    let mut scanned = 0;
    while after < head && scanned < scanned_max {
        let page = journal.page(after, &filter, PAGE).await?;
        due.count += page.events.iter().filter(is_due).count() as u64;
        scanned += page.events.len();
        after = page.upto;
        yield_now().await;
    }
    due.is_partial = after < head;
    Ok(due)
}

/// Counts the events of `subscriber` that are being retried, are dead letters, or wait behind one of those.
pub(crate) async fn failed_events(journal: &dyn Journal, subscriber: &str) -> Result<u64, Fault> {
    let queue = read_queue(journal, subscriber).await?.unwrap_or_default();
    Ok((queue.failed().count() + queue.overflowed() + queue.parked()) as u64)
}
