//! Finds where to continue copying after the source (the exporting application) has lost events, for example because it
//! was restored from a backup.
//!
//! The cursor is a stream that lists every *place* (an effect in the source's history) that the copying has reached.
//! This module walks that stream backwards, until the source confirms that it still has one of those places. The cursor
//! then moves back to that place. The events that were copied after it stay in this journal, and are merely counted for
//! the operator's report.

use catga_vocabulary::{Fault, FaultCode, NewEvent, Offset};

use super::copier::Copier;
use super::cursor::Moved;
use super::page::{Read, SourcePlace};
use super::reader::{Importer, read_page};
use crate::calls::Calls;

/// How many events of the cursor's stream are read at a time.
const PAGE_EVENTS: usize = 1000;

/// What it takes to move the cursor back to the last copied place that the source still has.
pub(crate) struct Resumption {
    /// The number of copied effects that the source no longer has.
    pub(crate) lost: u64,
    /// The event that moves the cursor back; `None` if the source still has the place of the cursor.
    pub(crate) event: Option<NewEvent>,
}

impl Resumption {
    /// Finds the last copied place that the source still has. `incarnation` is that of the source's present journal.
    ///
    /// `common` and `begins_after` are offsets in the source's journal. The effects that were copied from after
    /// `common` are already known to be lost. Copying first began after `begins_after`, which comes from the
    /// `ImportRecord`.
    pub(crate) async fn find(
        copier: &Copier,
        calls: &Calls,
        incarnation: u64,
        common: u64,
        begins_after: u64,
    ) -> Result<Self, Fault> {
        let journal = calls.journal();
        let move_to = |to: SourcePlace| Moved { to, is_copy: false }.to_event(&copier.cursor);
        let mut lost = 0;
        let mut must_move = false;
        // The lowest offset so far that the source no longer has.
        let mut lowest_lost = u64::MAX;

        let mut before = Offset(u64::MAX);
        while before > Offset(1) {
            let page = journal.stream_page_before(&copier.cursor, before, PAGE_EVENTS).await?;
            for moved in page.events.iter().map(Moved::of) {
                let Moved { to: place, is_copy } = moved?;
                // Offsets normally fall during this walk. A higher one means that an earlier resumption has moved the
                // cursor back from that place. Skip it, since it was counted as lost then.
                if place.offset > lowest_lost {
                    continue;
                }
                if place.offset <= common && has_place(copier, calls, incarnation, place).await? {
                    return Ok(Self { lost, event: must_move.then(|| move_to(place)) });
                }
                lost += u64::from(is_copy);
                must_move = true;
                lowest_lost = place.offset;
            }
            before = page.upto;
        }

        // The source has none of the places, so copying starts over. A `from_now` import must still not get the
        // source's old events. It restarts just before the lowest place that it ever reached, or at `common` if that is
        // lower.
        let start = if copier.begins_now {
            common.min(lowest_lost.saturating_sub(1))
        } else {
            begins_after.min(common)
        };
        Ok(Self { lost, event: must_move.then(|| move_to(SourcePlace::at_offset(start))) })
    }
}

/// Asks the source whether its journal still has the effect at `place`.
async fn has_place(
    copier: &Copier,
    calls: &Calls,
    incarnation: u64,
    place: SourcePlace,
) -> Result<bool, Fault> {
    let probe = Read { incarnation, after: Some(place), is_probe: true, ..Read::default() };
    match read_page(&copier.link, Importer::Running(calls), probe).await {
        Ok(_) => Ok(true),
        Err(fault) if fault.code() == FaultCode::PositionUnknown => Ok(false),
        Err(fault) => Err(fault),
    }
}
