//! Remembers which recorded results of steps have which events, so that each round of a chain does not read the results
//! of all rounds before it.

use catga_core::Offset;
use catga_core::sorted::VecSet;

use crate::sagas::records::event::EventCursor;

/// With more entries, the next search begins a new index.
const ENTRIES_MAX: usize = 65_536;

/// The results in some parts of the journal.
#[derive(Debug, Default)]
pub(super) struct ResultIndex {
    /// The offset and the version of an event, and the offset of a result that has it.
    results: VecSet<(u64, u64, Offset)>,
    /// The parts that were read.
    pub(super) read: Parts,
    /// Those of them in which no result was forgotten before it was read.
    pub(super) complete: Parts,
}

/// Ranges `(after, upto]` that do not touch.
#[derive(Debug, Default)]
pub(super) struct Parts(VecSet<(Offset, Offset)>);

impl ResultIndex {
    pub(super) fn is_full(&self) -> bool {
        self.results.len() + self.read.0.len() + self.complete.0.len() > ENTRIES_MAX
    }

    pub(super) fn add(&mut self, event: EventCursor, result: Offset) {
        self.results.insert((event.offset, event.version, result));
    }

    /// How far from `after` on a read would find no result with `event`.
    pub(super) fn skip_read(&self, event: EventCursor, after: Offset) -> Offset {
        self.skip(&self.read, event, after)
    }

    /// How far no result has had `event`, even if it is forgotten by now.
    pub(super) fn skip_complete(&self, event: EventCursor) -> Offset {
        self.skip(&self.complete, event, Offset(event.offset))
    }

    fn skip(&self, parts: &Parts, event: EventCursor, after: Offset) -> Offset {
        let upto = parts.last_from(after).map_or(after, |(_, it)| after.max(it));
        let key = |result: Offset| (event.offset, event.version, result.next());
        let next = self.results.get(self.results.partition_point(|it| *it < key(after)));
        next.filter(|it| **it < key(upto)).map_or(upto, |(.., it)| Offset(it.0 - 1))
    }
}

impl Parts {
    pub(super) fn add(&mut self, mut after: Offset, mut upto: Offset) {
        while let Some((start, end)) = self.last_from(upto)
            && end >= after
        {
            self.0.remove(&(start, end));
            (after, upto) = (after.min(start), upto.max(end));
        }
        if after < upto {
            self.0.insert((after, upto));
        }
    }

    /// The last range that begins at `offset` or before it.
    fn last_from(&self, offset: Offset) -> Option<(Offset, Offset)> {
        self.0[..self.0.partition_point(|(start, _)| *start <= offset)].last().copied()
    }
}
