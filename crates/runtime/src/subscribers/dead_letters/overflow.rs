//! The *overflow* of a subscriber: dead letters that have left its full queue for records of their own.
//!
//! The queue is in memory and must fit into one record, so it is short. A dead letter that holds up no other event, as
//! with `on_failure = "pass"` or in an inbox, need not be there. In the overflow it costs no memory, like a dead job.
//!
//! The queue lists its [`Overflow`]s, each with the prefix of its keys. So a renamed subscriber inherits any number of
//! dead letters without moving a record. This file reads them, and [`moves`] adds and removes them.

pub(crate) mod moves;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName, Timestamp};

use super::parked::Parked;
use super::queue::{DeadLetterQueue, FailedEvent, StreamEntry};
use crate::base::race::yield_now;
use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::{RecordedProgress, read_progress};
use crate::subscribers::cursors::records::decode_letter;

/// The reserved category of the records. It is not that of the cursors, which are often listed.
const CATEGORY: &str = "catga.dead-letter";

/// How often a read begins anew because the owner has moved dead letters meanwhile.
const READS_MAX: usize = 5;

/// The positions of all events.
pub(crate) const ALL: RangeInclusive<EventPosition> = RangeInclusive::new(
    EventPosition { offset: Offset::ZERO, index: 0 },
    EventPosition { offset: Offset(u64::MAX), index: u32::MAX },
);

/// A set of dead letters whose keys share a prefix. It is never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overflow {
    /// The subscriber that has begun this overflow, and the offset of its cursor's record at that time.
    pub(crate) id: String,
    pub(crate) count: u64,
    /// How many dead letters were ever added.
    pub(crate) added: u64,
    /// When the oldest of those has failed.
    pub(crate) since: Timestamp,
}

/// A dead letter in an overflow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OverflowLetter {
    pub(crate) stream: StreamName,
    pub(crate) event: FailedEvent,
}

impl Overflow {
    /// The key of the dead letter at `position`. Keys sort as their positions do.
    pub(crate) fn key(&self, position: EventPosition) -> StreamName {
        let EventPosition { offset, index } = position;
        StreamName::from_stored(format!("{}{:016x}.{index:08x}", self.prefix(), offset.0))
    }

    fn prefix(&self) -> String {
        format!("{}/", StreamName::new(CATEGORY, self.id.as_str()).as_str())
    }

    /// Reads the first `limit` dead letters at `positions`, in the order of the journal.
    pub(crate) async fn read(
        &self,
        journal: &dyn Journal,
        positions: &RangeInclusive<EventPosition>,
        limit: usize,
    ) -> Result<Vec<OverflowLetter>, Fault> {
        let prefix = self.prefix();
        let mut letters = Vec::new();
        let mut next_page = Some(self.key(*positions.start()).as_str().to_owned());
        while let Some(from) = next_page
            && letters.len() < limit
        {
            let page = journal.records(&prefix, &from, PAGE.min(limit - letters.len())).await?;
            for (key, record) in &page.records {
                let letter = decode_letter(key, &record.value)?;
                if !positions.contains(&letter.event.position) {
                    return Ok(letters);
                }
                letters.push(letter);
            }
            next_page = page.next;
            yield_now().await;
        }
        Ok(letters)
    }
}

/// Reads the progress of `subscriber` for a look at its dead letters. The queue of the result also has the first `limit`
/// dead letters at `positions` of each overflow, so the result must never be recorded.
pub(crate) fn read_with_overflow<'a>(
    journal: &'a dyn Journal,
    subscriber: &'a str,
    positions: RangeInclusive<EventPosition>,
    limit: usize,
) -> BoxFuture<'a, Result<Option<RecordedProgress>, Fault>> {
    Box::pin(async move {
        let mut recorded = read_progress(journal, subscriber).await?;
        for _ in 0..READS_MAX {
            let overflows = match &recorded {
                Some(it) if it.progress.queue().overflowed() > 0 => {
                    it.progress.queue().overflows.clone()
                }
                _ => return Ok(recorded),
            };
            let mut letters = Vec::new();
            for overflow in &overflows {
                letters.append(&mut overflow.read(journal, &positions, limit).await?);
            }

            // A dead letter that has returned to the queue meanwhile is in this second read. One that has moved the
            // other way may be in neither, so the overflow is then read again.
            recorded = read_progress(journal, subscriber).await?;
            let Some(RecordedProgress { progress, .. }) = &mut recorded else { return Ok(None) };
            let has_not_grown = |now: &Overflow| {
                overflows.iter().any(|before| before.id == now.id && before.added == now.added)
            };
            if progress.queue().overflows.iter().all(has_not_grown) {
                prepend(progress.queue_mut(), letters);
                return Ok(recorded);
            }
        }
        let message = format!("`{subscriber}` makes dead letters faster than they can be read");
        Err(Fault::new(FaultCode::Contention, message))
    })
}

/// Puts `letters` before the entries of `queue`, except for those that the queue has.
fn prepend(queue: &mut DeadLetterQueue, letters: Vec<OverflowLetter>) {
    let queued: BTreeSet<_> = queue.failed().map(|failed| failed.position).collect();
    let others = letters.into_iter().filter(|letter| !queued.contains(&letter.event.position));
    queue.entries.splice(0..0, others.map(|letter| Arc::new(letter.into())));
}

impl From<OverflowLetter> for StreamEntry {
    fn from(OverflowLetter { stream, event }: OverflowLetter) -> Self {
        Self { stream, parks: false, dead_letter: Some(event), parked: Parked::default() }
    }
}
