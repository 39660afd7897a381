//! Finds the age of the oldest unfinished work: a dead letter, a waiting job or an open saga.
//!
//! Such work may still repeat or compensate a step that ran in the program's own database. That database's command
//! table has a row for each step, and an inbox deletes the old rows. The inbox asks for this age, so that it keeps the
//! rows that the work may need. For example, a saga that has been paused for two months must still find the steps that
//! it ran before the pause.

use std::time::Duration;

use catga_journal::{EffectSearch, Filter, Journal};
use catga_vocabulary::{Fault, Offset};

use crate::base::context::NodeContext;
use crate::jobs;
use crate::jobs::JobRecord;
use crate::sagas;
use crate::sagas::SagaRecord;
use crate::scheduler::listing::RecordScan;
use crate::subscribers::oldest_dead_letter;

/// Returns the age of the oldest dead letter, waiting job or open saga; zero if there is none.
pub(crate) async fn open_for(node: &NodeContext) -> Result<Duration, Fault> {
    let journal = node.current_journal().await?;
    let now_ms = node.host.wall_ms();

    // The retry of a dead letter may make a job, and a job may start a saga. The three kinds are read in that order,
    // so that work which changes its kind during these reads is not missed.
    let mut oldest_offset = oldest_dead_letter(journal).await?;
    let mut waiting_sends = RecordScan::new(journal, jobs::PREFIX, "");
    while let Some(send) = waiting_sends.next::<JobRecord>().await? {
        let sent_at = send.record.sent_at.map_or(send.offset, Offset);
        oldest_offset = Some(oldest_offset.unwrap_or(sent_at).min(sent_at));
    }

    // Dead letters and jobs are dated by an offset, and sagas by a wall time.
    let mut since_ms = match oldest_offset {
        Some(offset) => effect_time_ms(journal, offset).await?,
        None => now_ms,
    };
    let mut open_sagas = RecordScan::new(journal, sagas::PREFIX, "");
    while let Some(saga) = open_sagas.next::<SagaRecord>().await? {
        since_ms = since_ms.min(saga.record.began_ms);
    }

    Ok(Duration::from_millis(now_ms.saturating_sub(since_ms)))
}

/// Returns the wall time of the effect at `offset`. This is how a record is dated, since a record has no time of its
/// own, only the offset of the effect that wrote it.
///
/// If the effect cannot be found, this falls back to the last event up to `offset`. That time can be far too early,
/// since a service that only sends commands records no events.
async fn effect_time_ms(journal: &dyn Journal, offset: Offset) -> Result<u64, Fault> {
    let mut search = EffectSearch::between(Offset(offset.0.saturating_sub(1)), offset);
    match journal.find_effect(&mut search).await {
        Ok(Some(effect)) => Ok(effect.at.as_millis()),
        // Not every journal can search effects. A time that is too early is safe: the table only keeps more rows.
        Ok(None) | Err(_) => last_event_time_ms(journal, offset).await,
    }
}

/// Returns the wall time of the last event at or before `offset`; zero if there is no such event.
async fn last_event_time_ms(journal: &dyn Journal, offset: Offset) -> Result<u64, Fault> {
    let mut before = offset.next();
    // A page may be empty although there are earlier events.
    while before > Offset(1) {
        let page = journal.page_before(before, &Filter::All, 1).await?;
        if let Some(event) = page.events.first() {
            return Ok(event.meta.at.as_millis());
        }
        before = page.upto;
    }
    Ok(0)
}
