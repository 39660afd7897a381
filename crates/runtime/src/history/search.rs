//! Searches the history for the first event that matters to a view or a subscriber.
//!
//! For example, retention forgets an event only when no reader would need it after a restart. [`read_upto`] finds out
//! which events one reader would need, by searching for the first event that it has not read.

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, RecordedEvent};

use crate::base::misses::Wants;
use crate::base::race::yield_now;

/// The page size of [`read_upto`], which needs only one event.
const PAGE: usize = 16;

/// Returns the offset up to which a reader needs no more events: the offset before its first unread event, or else the
/// offset at which the search has stopped.
///
/// `stored` is the position that the reader last stored. The reader may be far ahead of it, since it rarely stores its
/// position while no event matches its `filter`. The search begins at `stored`, and may stop once it has reached
/// `needed`. `is_read` must return true for each event that the reader has processed or does not need.
pub(crate) async fn read_upto(
    journal: &dyn Journal,
    stored: Offset,
    needed: Offset,
    filter: &Filter,
    is_read: Wants<'_>,
) -> Result<Offset, Fault> {
    let is_unread = |event: &RecordedEvent| !is_read(event);
    let (unread, searched_upto) =
        find_event(journal, stored, needed, filter, PAGE, &is_unread).await?;
    Ok(unread.map_or(searched_upto, |event| Offset(event.meta.position.offset.0 - 1)))
}

/// Finds the first event after the offset `after` that matches `filter` and that `wants` accepts.
///
/// The search reads pages of about `page_len` events, and stops once it has reached `upto`. The last page may go beyond
/// `upto`, so the event may lie beyond it too. The returned offset is the end of the pages that had no such event.
pub(crate) async fn find_event(
    journal: &dyn Journal,
    mut after: Offset,
    upto: Offset,
    filter: &Filter,
    page_len: usize,
    wants: Wants<'_>,
) -> Result<(Option<RecordedEvent>, Offset), Fault> {
    while after < upto {
        let page = journal.page(after, filter, page_len).await?;
        let found = page.events.into_iter().find(wants);
        // A page that makes no progress has reached the end of what this node has applied.
        if found.is_some() || page.upto <= after {
            return Ok((found, after));
        }
        after = page.upto;
        yield_now().await;
    }
    Ok((None, after))
}
