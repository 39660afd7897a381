//! Remembers the parts of streams in which a wait has found no matching event, so that other waits skip those parts.
//!
//! Suppose a thousand sagas wait for `Closed` in one stream, which has a million other events. The first saga reads
//! those events and notes their range here. Each of the others reads only a few events, and then jumps to the end of
//! that range.

use std::collections::BTreeMap;

use catga_vocabulary::{StreamName, payload_hash};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard as AsyncMutexGuard};

use crate::sagas::records::event::EventCursor;

/// At most this many parts are remembered. At the limit all are dropped, and each then has to be read once more.
const PARTS_MAX: usize = 65_536;

/// Identifies what a wait searches for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Search {
    pub(crate) stream: StreamName,
    /// The address of the function that matches the awaited events.
    pub(crate) matcher: usize,
}

/// The parts of streams that are known to have no matching event.
#[derive(Debug, Default)]
pub(crate) struct SearchedParts {
    /// Maps a search and the version of a part's first event to that part's last event. Parts of one search are merged
    /// if they overlap or are adjacent.
    parts: Mutex<BTreeMap<(Search, u64), EventCursor>>,
    /// The locks for [`turn`](Self::turn). The hash of a stream chooses one, so several streams may share a lock.
    turns: [AsyncMutex<()>; 32],
}

impl SearchedParts {
    /// Waits until no other long search reads `stream`, and keeps other long searches out until the guard is dropped. A
    /// search is *long* if it may need more than one read.
    ///
    /// One event may wake many sagas. Without the lock, all of them would read the same part at the same time, before
    /// the first has noted that part.
    pub(crate) async fn turn(&self, stream: &StreamName) -> AsyncMutexGuard<'_, ()> {
        let index = payload_hash(stream.as_str().as_bytes()) as usize % self.turns.len();
        self.turns[index].lock().await
    }

    /// Notes that no event matches `search` from the version `first` up to and including the event `last`.
    ///
    /// Returns the event after which the search should continue. That is later than `last` if the new part joins a
    /// known part that reaches further.
    pub(crate) fn add(&self, search: Search, mut first: u64, mut last: EventCursor) -> EventCursor {
        let mut parts = self.parts.lock();
        let key = |version| (search.clone(), version);

        // Absorbs each known part that overlaps or touches the new one, beginning with the latest.
        while let Some((&(_, known_first), &known_last)) =
            parts.range(key(0)..=key(last.version + 1)).next_back()
            && known_last.version + 1 >= first
        {
            parts.remove(&key(known_first));
            first = first.min(known_first);
            last = std::cmp::max_by_key(last, known_last, |event| event.version);
        }

        if parts.len() == PARTS_MAX {
            parts.clear();
        }
        parts.insert(key(first), last);
        last
    }
}
