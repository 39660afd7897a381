//! Searches the history for the first event that matters to a reader.

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::{Filter, Journal};

use crate::base::misses::Wants;
use crate::base::race::yield_now;

/// The page size of the search for the first event that a reader needs.
const PAGE: usize = 16;

/// Returns the offset before the first event after `stored` that the reader needs. The search stops once it reaches `needed`.
///
/// Readers store their position rarely while no event matches their `filter`. `is_read` is true for the events after
/// `stored` that the reader has processed.
pub(crate) async fn read_upto(
    journal: &dyn Journal,
    range: (Offset, Offset),
    filter: &Filter,
    is_read: Wants<'_>,
) -> Result<Offset, Fault> {
    let (found, upto) = find_event(journal, range, (filter, PAGE), &|it| !is_read(it)).await?;
    Ok(found.map_or(upto, |event| Offset(event.meta.position.offset.0 - 1)))
}

/// Reads pages from `after` until one has an event that it `wants`, or reaches `upto`. The last page may go beyond
/// that. Also returns the end of the pages without such an event.
pub(crate) async fn find_event(
    journal: &dyn Journal,
    (mut after, upto): (Offset, Offset),
    (filter, page_len): (&Filter, usize),
    wants: Wants<'_>,
) -> Result<(Option<RecordedEvent>, Offset), Fault> {
    while after < upto {
        let page = journal.page(after, filter, page_len).await?;
        let found = page.events.into_iter().find(wants);
        if found.is_some() || page.upto <= after {
            return Ok((found, after));
        }
        after = page.upto;
        yield_now().await;
    }
    Ok((None, after))
}
