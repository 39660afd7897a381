use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::{Filter, Journal};

use crate::base::race::yield_now;

/// The page size of the search for the first event that a reader needs.
const PAGE: usize = 16;

/// Returns the offset before the first event after `stored` that the reader needs. The search stops once it reaches `needed`.
///
/// Readers store their position rarely while no event matches their `filter`. `is_read` is true for the events after
/// `stored` that the reader has processed.
pub(crate) async fn read_upto(
    journal: &dyn Journal,
    (stored, needed): (Offset, Offset),
    filter: &Filter,
    is_read: impl Fn(&RecordedEvent) -> bool,
) -> Result<Offset, Fault> {
    let mut upto = stored;
    while upto < needed {
        let page = journal.page(upto, filter, PAGE).await?;
        if let Some(event) = page.events.iter().find(|event| !is_read(event)) {
            return Ok(Offset(event.meta.position.offset.0 - 1));
        }
        if page.upto <= upto {
            break;
        }
        upto = page.upto;
        yield_now().await;
    }
    Ok(upto)
}
