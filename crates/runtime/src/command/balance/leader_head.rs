//! Reports the leader's head to balanced followers, and keeps the latest report on each follower.
//!
//! The *head* is the leader's term, applied offset and journal time (the clock by which timers become due). A
//! follower's own journal may be behind or ahead of the leader's. So the follower uses the reported head to estimate
//! the journal time, and to check that the leader has applied an effect.

use std::ops::RangeInclusive;
use std::time::Duration;

use catga_journal::Role;
use catga_vocabulary::Offset;
use parking_lot::Mutex;

use crate::command::balance::Balancer;
use crate::command::forward::{ForwardResponse, LeaderHead, head_request};

/// The pause between two requests for the head, while a follower waits for the leader to apply an effect.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// The latest head that a leader has reported to this node.
#[derive(Debug, Default)]
pub(crate) struct LastHead(Mutex<ReportedHead>);

/// A head that the leader had at some moment between `asked_at` and `received_at`, which are on this host's clock.
#[derive(Clone, Copy, Debug, Default)]
struct ReportedHead {
    head: LeaderHead,
    asked_at: Duration,
    received_at: Duration,
}

impl Balancer {
    /// The head to report to a follower; `None` unless this node leads. `has_handler` says whether this node has the
    /// handler that the follower has asked about.
    pub(crate) fn own_head(&self, has_handler: bool) -> Option<LeaderHead> {
        let leadership = self.node.journal.leadership();
        (leadership.role == Role::Leader).then(|| LeaderHead {
            term: leadership.term,
            applied: self.node.journal.applied().get().0,
            time_ms: self.node.journal.time_ms().unwrap_or_default(),
            sends: self.sends.get() as u64,
            has_handler,
        })
    }

    /// Stores a `head` that the leader has reported, and adopts the leader's count of jobs from it. `asked_at` is when
    /// this node sent the request.
    pub(crate) fn note_head(&self, head: &LeaderHead, asked_at: Duration) {
        let Some(balance) = &self.balance else { return };
        if self.node.leads() {
            return;
        }

        let mut last = balance.last_head.0.lock();
        // Responses can overtake each other, and an older head must not replace a newer one.
        let progress = |head: &LeaderHead| (head.term, head.applied, head.time_ms);
        if progress(head) >= progress(&last.head) {
            *last = ReportedHead { head: *head, asked_at, received_at: self.node.host.now() };
            let sends_at_leader = head.sends.min(u32::MAX.into()) as usize;
            self.sends.correct(self.sends.get(), sends_at_leader);
        }
    }

    /// The journal time that has certainly been reached.
    pub(crate) fn journal_time_ms(&self) -> u64 {
        *self.journal_times_ms().start()
    }

    /// The range in which the current journal time lies. Use the start of the range to decide whether a timer is due,
    /// and the end to set a new timer. That way no timer fires early.
    ///
    /// A follower's own journal time lags by the replication delay, which is unbounded. So a balanced follower takes
    /// the time in the leader's last head, and adds the time that has passed since. On any other node, the range has a
    /// single value.
    pub(crate) fn journal_times_ms(&self) -> RangeInclusive<u64> {
        let own = self.node.journal.time_ms().unwrap_or_default();
        let Some(balance) = &self.balance else { return own..=own };
        let ReportedHead { head, asked_at, received_at } = *balance.last_head.0.lock();
        // The stored head is of no use if it is of another term, if none has arrived yet, or if this node leads.
        if head.term != self.node.journal.term() || head.term == 0 || self.node.leads() {
            return own..=own;
        }

        let now = self.node.host.now();
        let if_read_at = |read_at| {
            let elapsed_ms = now.saturating_sub(read_at).as_millis() as u64;
            own.max(head.time_ms.saturating_add(elapsed_ms))
        };
        let earliest = if_read_at(received_at);
        // One millisecond more, since the leader's reading is rounded down, as is the elapsed time.
        let latest = if_read_at(asked_at).saturating_add(1);
        earliest..=latest
    }

    /// Waits up to `limits.visible_wait` until the leader has applied `offset`. A balanced node calls this before it
    /// answers a command from its own journal.
    ///
    /// If all nodes read the log from an external server, a follower may apply an entry before the leader does. Without
    /// this wait, the caller's next command could miss the effect that was just acknowledged, since a command catches
    /// up only to the leader's applied offset.
    pub(crate) async fn wait_for_leader(&self, offset: Offset) {
        let Some(balance) = &self.balance else { return };
        let has_applied =
            || self.node.leads() || balance.last_head.0.lock().head.applied >= offset.0;
        let until = self.node.host.now().saturating_add(self.node.limits.visible_wait);

        let poll_leader = async {
            let mut is_first = true;
            while !has_applied() {
                if !is_first {
                    self.node.host.sleep(RETRY_AFTER).await;
                }
                is_first = false;

                let Some(leader) = self.node.journal.leadership().leader else { continue };
                // Another task may have received a newer head during the pause.
                if has_applied() {
                    continue;
                }

                let asked_at = self.node.host.now();
                let request = head_request("", self.node.limits.visible_wait);
                let response = balance.heads.send(&leader, request, until).await;
                match response.map(ForwardResponse::decode) {
                    Ok(Ok(ForwardResponse::Head(head))) => self.note_head(&head, asked_at),
                    // Stop waiting: the leader's release has no balanced execution. Such a release always uses Raft,
                    // and the wait is needed only with a log on an external server.
                    Ok(Ok(ForwardResponse::Failed { retry: false, .. })) => break,
                    // No response, or the leader has changed: ask again.
                    _ => {}
                }
            }
        };
        let _ = self.node.deadlines.by(until, poll_leader).await;
    }
}
