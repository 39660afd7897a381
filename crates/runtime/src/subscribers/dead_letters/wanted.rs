//! Finds out whether any subscriber takes a [failure event](crate::base::failure_events). If none does, the event is
//! not recorded.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::{Journal, RecordWatch};
use catga_vocabulary::Fault;

use crate::command::Commands;
use crate::subscribers::cursors::records::PREFIX;
use crate::subscribers::recorded_subscribers;
use crate::subscribers::renames::event_names::EventNames;

/// True if a subscriber or an outbox takes the events with the name `event`.
///
/// That subscriber may be missing from this node's program, as on a balanced node that only runs jobs, or in the
/// former release during a rollout. So the subscribers that have a cursor in the journal count too.
pub(crate) fn is_failure_wanted<'a>(
    commands: &'a Commands,
    event: &'a str,
) -> BoxFuture<'a, Result<bool, Fault>> {
    Box::pin(async move {
        if commands.taken_failures.get().is_some_and(|taken| taken.contains(&event)) {
            return Ok(true);
        }
        let journal = &*commands.node.journal;
        for subscriber in recorded_subscribers(journal).await? {
            if EventNames::read(journal, &subscriber).await?.takes(event) {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Reports each write after which [`is_failure_wanted`] may become true: that of a subscriber's [`EventNames`]. Its first
/// cursor is written in the same effect.
pub(crate) fn watch_taken_events(journal: &dyn Journal) -> Arc<RecordWatch> {
    let watch = journal.watch_records(PREFIX);
    watch.narrow_to("/events");
    watch
}
