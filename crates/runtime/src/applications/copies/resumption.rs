//! Finds where a copy goes on after its source has lost events, such as by a restore.
//!
//! The stream of the cursor lists every place that the copy has reached. This module walks that stream backwards, until
//! the source confirms that it still has one of those places. The cursor then moves back to that place. The events that
//! were copied after it stay in this journal, and are only counted as lost.

use catga_core::{Fault, FaultCode, NewEvent, Offset};

use super::copier::Copier;
use super::cursor::Moved;
use super::page::{Read, SourcePlace};
use super::reader::read_page;
use crate::calls::Calls;

/// How many events of the cursor's stream are read at a time.
const PAGE_EVENTS: usize = 1000;

/// How a copy returns to the last place that it has in common with its source.
pub(crate) struct Resumption {
    /// The number of copied effects that the source no longer has.
    pub(crate) lost: u64,
    /// The event that moves the cursor back; none if the source still has the place of the cursor.
    pub(crate) event: Option<NewEvent>,
}

impl Resumption {
    /// Compares the copy with the source, whose journal has `incarnation` now.
    ///
    /// The source is known to have none of the copied effects after the offset `common`. `begins_after` is the offset
    /// of the source after which the copy began, as the record of the import has it.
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
        // The offset of the last place that the source has not confirmed.
        let mut lowest_lost = u64::MAX;

        let mut before = Offset(u64::MAX);
        while before > Offset(1) {
            let page = journal.stream_page_before(&copier.cursor, before, PAGE_EVENTS).await?;
            for moved in page.events.iter().map(Moved::of) {
                let Moved { to: place, is_copy } = moved?;
                // An older place with a higher offset was given up by an earlier resumption, which has counted it.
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

        // The source has none of the places, so the copy starts again. A copy with `from_now` must still not get the
        // old events of the source, so it starts just before its lowest place, or at `common` if that is lower.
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
    match read_page(&copier.link, calls, probe).await {
        Ok(_) => Ok(true),
        Err(fault) if fault.code() == FaultCode::PositionUnknown => Ok(false),
        Err(fault) => Err(fault),
    }
}
