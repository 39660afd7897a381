//! Remembers the parts of streams in which a wait has found no event, so that other waits pass them unread.

use std::collections::BTreeMap;

use catga_core::{StreamName, payload_hash};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, MutexGuard as AsyncMutexGuard};

use crate::sagas::records::event::EventCursor;

/// The most parts. With more, all are dropped, which costs each of them one more read.
const PARTS_MAX: usize = 65_536;

/// A stream, and the address of the function that matches the awaited events.
pub(crate) type Search = (StreamName, usize);

#[derive(Debug, Default)]
pub(crate) struct Searched {
    /// The last event of each part, by the version of its first event. The parts of one search do not touch.
    parts: Mutex<BTreeMap<(Search, u64), EventCursor>>,
    /// Streams share them by their hashes.
    turns: [AsyncMutex<()>; 32],
}

impl Searched {
    /// Waits until no other long search reads `stream`. The waits that one event wakes would otherwise all read the
    /// same part at the same time.
    pub(crate) async fn turn(&self, stream: &StreamName) -> AsyncMutexGuard<'_, ()> {
        self.turns[payload_hash(stream.as_str().as_bytes()) as usize % self.turns.len()]
            .lock()
            .await
    }

    /// Notes that no event matches from the version `first` up to `last`. Returns how far that is known to go on.
    pub(crate) fn add(&self, search: Search, mut first: u64, mut last: EventCursor) -> EventCursor {
        let (mut parts, key) = (self.parts.lock(), |version| (search.clone(), version));
        while let Some((&(_, start), &end)) =
            parts.range(key(0)..=key(last.version + 1)).next_back()
            && end.version + 1 >= first
        {
            parts.remove(&key(start));
            (first, last) = (first.min(start), std::cmp::max_by_key(last, end, |it| it.version));
        }
        if parts.len() == PARTS_MAX {
            parts.clear();
        }
        parts.insert(key(first), last);
        last
    }
}
