//! Remembers the due jobs that a [scanner](super::scanner) has passed without starting them, because their command had
//! no free [slot](super::slots) or its queue in the [limiter](super::limiter) was full. These jobs are the command's
//! *backlog*.
//!
//! Such jobs wait in the journal. Each has a *pointer* there: a record whose key says when the job is due. Only the
//! first and the last of these keys are in memory, so a backlog of a million jobs takes no more memory than a backlog
//! of two.

use catga_core::sorted::VecMap;
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The backlogs of one scanner, at most one for each command.
pub(super) struct Backlogs {
    /// Has an entry for each command with a backlog. The value is `None` if the scanner has taken the range, and no
    /// pointer was added since.
    ranges: Mutex<VecMap<String, Option<PointerRange>>>,
    /// Announces each command whose backlog begins. It needs no bound, since a command has at most one backlog.
    begun: UnboundedSender<String>,
}

/// The keys of the first and the last pointer of a backlog. Pointers of other commands may lie between them.
pub(super) struct PointerRange {
    pub(super) first: String,
    pub(super) last: String,
}

impl Backlogs {
    /// Also returns a receiver, which gets the name of each command whose backlog begins.
    pub(crate) fn new() -> (Self, UnboundedReceiver<String>) {
        let (begun, new_backlogs) = unbounded_channel();
        (Self { ranges: Mutex::default(), begun }, new_backlogs)
    }

    /// True if `command` has a backlog.
    pub(super) fn contains(&self, command: &str) -> bool {
        self.ranges.lock().contains_key(command)
    }

    /// Widens the backlog of `command` so that it includes `pointer`, or begins a backlog.
    pub(crate) fn add(&self, command: &str, pointer: &str) {
        let mut ranges = self.ranges.lock();
        let range = ranges.entry(command.to_owned()).or_insert_with(|| {
            // The send fails only if the scanner has ended.
            let _ = self.begun.send(command.to_owned());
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
    pub(crate) fn take(&self, command: &str) -> Option<PointerRange> {
        let mut ranges = self.ranges.lock();
        let range = ranges.get_mut(command)?.take();
        if range.is_none() {
            ranges.remove(command);
        }
        range
    }
}
