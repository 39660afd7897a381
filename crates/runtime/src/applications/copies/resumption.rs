//! Finds what a source has lost of a copy, and the place at which the copy goes on.

use catga_core::{Fault, FaultCode, MessageId, NewEvent, Offset};

use super::copier::Copy;
use super::cursor::Moved;
use super::page::{Place, Read};
use super::reader::read_page;
use crate::calls::Calls;

const PAGE: usize = 1000;

/// The last place that a copy has in common with its source.
pub(crate) struct Resumption {
    /// The copied effects after it.
    pub(crate) lost: u64,
    /// Moves the cursor there; none if it need not move.
    pub(crate) event: Option<NewEvent>,
}

impl Resumption {
    /// Walks back over the cursors until the source, which has `incarnation` now, confirms one. It has nothing of the
    /// copy after the offset `common`.
    pub(crate) async fn find(
        copy: &Copy,
        calls: &Calls,
        incarnation: u64,
        (common, begins_after): (u64, u64),
    ) -> Result<Self, Fault> {
        let journal = calls.journal();
        let mut before = Offset(u64::MAX);
        let mut lost = 0;
        let mut has_moved = false;
        // A cursor that an earlier resumption has moved back hides those above it.
        let mut below = u64::MAX;
        let to = |to: Place| Moved { to, is_copy: false }.to_event(&copy.cursor);
        while before > Offset(1) {
            let page = journal.stream_page_before(&copy.cursor, before, PAGE).await?;
            for moved in page.events.iter().map(Moved::of) {
                let Moved { to: place, is_copy } = moved?;
                if place.offset > below {
                    continue;
                }
                if place.offset <= common && has_place(copy, calls, incarnation, place).await? {
                    return Ok(Self { lost, event: has_moved.then(|| to(place)) });
                }
                (lost, has_moved, below) = (lost + u64::from(is_copy), true, place.offset);
            }
            before = page.upto;
        }
        // A copy that has begun after that offset must not get the earlier events.
        let start = if copy.begins_now {
            common.min(below.saturating_sub(1))
        } else {
            begins_after.min(common)
        };
        Ok(Self { lost, event: has_moved.then(|| to(Place::new(start, MessageId::default()))) })
    }
}

async fn has_place(
    copy: &Copy,
    calls: &Calls,
    incarnation: u64,
    place: Place,
) -> Result<bool, Fault> {
    let read = Read { incarnation, after: Some(place), is_probe: true, ..Read::default() };
    match read_page(&copy.link, calls, read).await {
        Err(fault) if fault.code() == FaultCode::PositionUnknown => Ok(false),
        probed => probed.map(|_| true),
    }
}
