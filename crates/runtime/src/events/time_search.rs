//! Finds the journal offset for a timestamp.

use std::time::Duration;

use catga_core::{Fault, Offset, Timestamp};
use catga_journal::{Filter, Journal};

/// How much earlier the search begins. An event has the time of the node that was called, so events are out of
/// order by as much as clocks differ and commands wait.
const DISORDER: Duration = Duration::from_secs(600);

/// Returns an offset in `low..=high` up to which all events are older than `time`, by bisection.
pub(super) async fn offset_before(
    journal: &dyn Journal,
    (mut low, mut high): (Offset, Offset),
    time: Timestamp,
) -> Result<Offset, Fault> {
    let time = Timestamp::from_millis(time.as_millis().saturating_sub(DISORDER.as_millis() as u64));
    while low < high {
        let middle = Offset(low.0 + (high.0 - low.0) / 2);
        // The first event after the middle, if there is one.
        let (mut upto, mut limit) = (middle, 1);
        let first = loop {
            let page = journal.page(upto, &Filter::All, limit).await?;
            match page.events.into_iter().next() {
                Some(event) => break Some(event.meta),
                None if page.upto >= high || page.upto <= upto => break None,
                // Forgotten events count against the limit.
                None => (upto, limit) = (page.upto, super::PAGE_EVENTS),
            }
        };
        match first {
            Some(event) if event.at < time && event.position.offset <= high => {
                low = event.position.offset;
            }
            _ => high = middle,
        }
    }
    Ok(low)
}
