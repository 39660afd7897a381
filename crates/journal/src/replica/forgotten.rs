//! Checks whether a range of the history contains forgotten events.

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, Offset, RecordedEvent};

use super::reads::{stored_page, without_forgotten};
use super::shared::ReplicaShared;
use crate::Filter;
use crate::storage::checkpoint::{DurableState, decode};

/// The number of events read per page.
const PAGE: u64 = 1000;

/// See [`Journal::has_forgotten`](crate::Journal::has_forgotten).
pub(super) fn any<'a>(
    shared: &'a ReplicaShared,
    mut after: Offset,
    upto: Offset,
    wants: &'a (dyn Fn(&RecordedEvent) -> bool + Sync),
) -> BoxFuture<'a, Result<bool, Fault>> {
    Box::pin(async move {
        while after < upto {
            let limit = PAGE.min(upto.0 - after.0) as usize;
            let mut page = stored_page(shared, after, &Filter::All, limit)?;
            page.events.retain(|event| event.meta.position.offset <= upto && wants(event));
            let stored = page.events.len();
            let end = page.upto.min(upto);
            if without_forgotten(shared, page)?.events.len() < stored {
                return Ok(true);
            }
            // Checked after the page is read, since a compaction may have removed events just before that read.
            if let Some(durable) = shared.read(|state| state.durable.clone())?
                && has_removed_events(&durable, after, end)?
            {
                return Ok(true);
            }
            if end <= after {
                break;
            }
            after = end;
            tokio::task::yield_now().await;
        }
        Ok(false)
    })
}

fn has_removed_events(
    durable: &DurableState,
    mut after: Offset,
    upto: Offset,
) -> Result<bool, Fault> {
    while after < upto
        && let Some(sealed) = durable.archive.sealed_with(after.0 + 1)
    {
        let end = Offset(sealed.last).min(upto);
        let count = if sealed.generation > 0 { end.0 - after.0 } else { 0 };
        for next in durable.archive.records_after(after).take(count as usize) {
            let (offset, bytes) = next.map_err(|error| durable.fault(error))?;
            if !decode(offset, bytes)?.removed.events.is_empty() {
                return Ok(true);
            }
        }
        after = end;
    }
    Ok(false)
}
