//! Remembers the due work items that a [scanner](super::scanner) has passed without starting them, because their
//! command had no free [slot](super::slots) or its queue in the [limiter](super::limiter) was full. These items are the
//! command's *backlog*.
//!
//! Such items wait in the journal. Each has a *pointer* there: a record whose key says when the item is due. Only the
//! first and the last of these keys are in memory, so a backlog of a million items takes no more memory than a backlog
//! of two.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Names a backlog. The urgent work items of a command have a backlog of their own. The two backlogs take turns at the
/// slots that become free, so an urgent item overtakes the others, and a flood of urgent items does not starve them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BacklogKey {
    pub(super) command: String,
    pub(super) is_urgent: bool,
}

/// The backlogs of one scanner.
pub(super) struct Backlogs {
    /// Has an entry for each backlog. The value is `None` if the scanner has taken the range, and no
    /// pointer was added since.
    ranges: Mutex<BTreeMap<BacklogKey, Option<PointerRange>>>,
    /// Announces each backlog that begins. It needs no bound, since a command has at most two.
    begun: UnboundedSender<BacklogKey>,
}

/// The keys of the first and the last pointer of a backlog. Pointers of other commands may lie between them.
pub(super) struct PointerRange {
    pub(super) first: String,
    pub(super) last: String,
}

impl Backlogs {
    /// Also returns a receiver, which gets the key of each backlog that begins.
    pub(crate) fn new() -> (Self, UnboundedReceiver<BacklogKey>) {
        let (begun, new_backlogs) = unbounded_channel();
        (Self { ranges: Mutex::default(), begun }, new_backlogs)
    }

    /// True if the backlog `key` exists.
    pub(super) fn contains(&self, key: &BacklogKey) -> bool {
        self.ranges.lock().contains_key(key)
    }

    /// Widens the backlog `key` so that it includes `pointer`, or begins a backlog.
    pub(crate) fn add(&self, key: &BacklogKey, pointer: &str) {
        let mut ranges = self.ranges.lock();
        let range = ranges.entry(key.clone()).or_insert_with(|| {
            // The job fails only if the scanner has ended.
            let _ = self.begun.send(key.clone());
            None
        });
        match range {
            Some(range) if pointer < range.first.as_str() => pointer.clone_into(&mut range.first),
            Some(range) if pointer > range.last.as_str() => pointer.clone_into(&mut range.last),
            Some(_) => {}
            None => {
                *range = Some(PointerRange { first: pointer.to_owned(), last: pointer.to_owned() });
            }
        }
    }

    /// Takes the range of the pointers that were added since the last call. Ends the backlog if there are none.
    pub(crate) fn take(&self, key: &BacklogKey) -> Option<PointerRange> {
        let mut ranges = self.ranges.lock();
        let range = ranges.get_mut(key)?.take();
        if range.is_none() {
            ranges.remove(key);
        }
        range
    }
}
