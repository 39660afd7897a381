//! Sends a commit to a follower with the next entries, instead of in a separate message.
//!
//! Such messages are half of all that a busy leader sends. They also make followers apply an entry just when the
//! leader applies it and runs the next handlers. With the next entries, followers apply it while they wait for a sync.

use std::time::Duration;

use crate::LogId;
use crate::raft::runtime::Now;

/// The longest delay of a notice. A log is busy if entries follow the answer to the last ones within this time.
const DELAY_MAX: Duration = Duration::from_millis(2);

/// Decides how long the notice for one follower waits for entries.
#[derive(Debug, Default)]
pub(super) struct CommitNotice {
    /// The last entry that the follower has stored, and the end of the delay after its answer.
    stored: Option<(Option<LogId>, Now)>,
    is_busy: bool,
}

impl CommitNotice {
    /// Notes that entries are sent. They are `pipelined` if an earlier append has no answer yet.
    pub(super) fn entries_sent(&mut self, is_pipelined: bool, now: Now) {
        self.is_busy = is_pipelined || self.stored.is_some_and(|(_, until)| now < until);
    }

    /// Notes that the follower has stored the entries up to `last`.
    pub(super) fn entries_stored(&mut self, last: Option<LogId>, now: Now) {
        self.stored = Some((last, now + DELAY_MAX));
    }

    /// The entry after which a new one is awaited, and until when. None if the notice is due.
    pub(super) fn delay(&self, now: Now) -> Option<(Option<LogId>, Now)> {
        self.stored.filter(|(_, until)| self.is_busy && now < *until)
    }
}
