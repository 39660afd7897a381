//! Finds out whether a page has passed over selected events that were forgotten before they were read.
//!
//! A read from the start gets what the journal still has. So its cursors carry the offset up to which events were
//! forgotten when it began, and only later ones count. A read after any other place must get all that follows it.

use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent, StreamName};

use super::{EventPage, Events};
use crate::HistoryCursor;
use crate::base::forgotten::ForgottenEvents;

/// Fails if `page` lacks forgotten events, and otherwise completes its cursor. Call it after the read, during which
/// events may have been forgotten.
pub(super) async fn check(events: &Events, page: &mut EventPage) -> Result<(), Fault> {
    let journal = &*events.context().journal;
    let forgotten_upto = journal.forgotten_upto();
    let start = events.after.filter(|after| after.position().offset > Offset::ZERO);
    if let Some(after) = start
        && after.expects_all_after() < forgotten_upto
        && Box::pin(has_gap(events, after, page.next.position().offset)).await?
    {
        let message = "events after this cursor may be forgotten; read from the start, or accept that with \
                       `.even_if_incomplete()`";
        return Err(Fault::new(FaultCode::Forgotten, message));
    }

    // A stream is forgotten from its beginning, so nothing is missing after one of its events.
    if events.selection.stream.is_none() || page.events.is_empty() {
        let excused = start.map_or(forgotten_upto, HistoryCursor::excused_upto);
        page.next = page.next.excusing(excused);
    }
    Ok(())
}

/// True if a selected event between `after` and the effect at `upto` is forgotten. It may also be true for other events
/// that a compaction has removed, since their names are gone.
async fn has_gap(events: &Events, after: HistoryCursor, upto: Offset) -> Result<bool, Fault> {
    let journal = &*events.context().journal;
    let wants = |event: &RecordedEvent| events.selects(event, Some(after));
    let from = after.expects_all_after();
    let Some(stream) = &events.selection.stream else {
        let forgotten = ForgottenEvents::of(&events.selection.categories());
        return forgotten.any(journal, (from, upto), &wants).await;
    };
    let Some(kept) = first_kept_after(journal, stream, after).await? else { return Ok(false) };
    journal.has_forgotten((from, upto.min(kept)), &wants).await
}

/// The offset of the first kept event of `stream`, if earlier ones are forgotten and it comes after the cursor.
async fn first_kept_after(
    journal: &dyn Journal,
    stream: &StreamName,
    after: HistoryCursor,
) -> Result<Option<Offset>, Fault> {
    let mark = journal.record(&KeptFrom::key(stream)).await?;
    let Some(kept) = mark.and_then(|mark| KeptFrom::decode(&mark.value)) else { return Ok(None) };
    let is_later = if kept.offset == after.position().offset {
        let rest = journal.stream_after(stream, kept.version.saturating_sub(1)).await?;
        rest.events.first().is_some_and(|first| after.is_before(&first.meta))
    } else {
        kept.offset > after.position().offset
    };
    Ok(is_later.then_some(kept.offset))
}
