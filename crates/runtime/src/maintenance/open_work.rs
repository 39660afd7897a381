//! Finds the oldest work that may still repeat or undo a step in the program's own database.

use std::time::Duration;

use catga_core::{Fault, Offset};
use catga_journal::{EffectSearch, Filter, Journal};

use crate::base::context::NodeContext;
use crate::sagas;
use crate::sagas::SagaRecord;
use crate::scheduler::listing::RecordScan;
use crate::sends;
use crate::sends::SendRecord;
use crate::subscribers::oldest_dead_letter;

/// The age of the oldest dead letter, send or open saga. They are read in the order in which one becomes the next.
pub(crate) async fn open_for(node: &NodeContext) -> Result<Duration, Fault> {
    let journal = node.current_journal().await?;
    let now_ms = node.host.wall_ms();
    let mut oldest = oldest_dead_letter(journal).await?;
    let mut scan = RecordScan::new(journal, sends::PREFIX, "");
    while let Some(send) = scan.next::<SendRecord>().await? {
        let sent_at = send.record.sent_at.map_or(send.offset, Offset);
        oldest = Some(oldest.unwrap_or(sent_at).min(sent_at));
    }
    let mut since_ms = match oldest {
        Some(offset) => time_ms(journal, offset).await?,
        None => now_ms,
    };
    let mut scan = RecordScan::new(journal, sagas::PREFIX, "");
    while let Some(saga) = scan.next::<SagaRecord>().await? {
        since_ms = since_ms.min(saga.record.began_ms);
    }
    Ok(Duration::from_millis(now_ms.saturating_sub(since_ms)))
}

/// The wall time of the effect at `offset`, since a record has no time. The events before it would not do: a service
/// that only sends has none.
async fn time_ms(journal: &dyn Journal, offset: Offset) -> Result<u64, Fault> {
    let mut search = EffectSearch::between(Offset(offset.0.saturating_sub(1)), offset);
    match journal.find_effect(&mut search).await {
        Ok(Some(effect)) => Ok(effect.at.as_millis()),
        // A journal need not search effects. An earlier time only keeps more steps.
        Ok(None) | Err(_) => earliest_time_ms(journal, offset).await,
    }
}

/// The time of the last event up to `offset`; zero if there is none.
async fn earliest_time_ms(journal: &dyn Journal, offset: Offset) -> Result<u64, Fault> {
    let mut before = offset.next();
    while before > Offset(1) {
        let page = journal.page_before(before, &Filter::All, 1).await?;
        if let Some(event) = page.events.first() {
            return Ok(event.meta.at.as_millis());
        }
        before = page.upto;
    }
    Ok(0)
}
