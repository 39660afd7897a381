use std::ops::RangeInclusive;
use std::time::Duration;

use catga_core::Offset;
use parking_lot::Mutex;

use crate::command::balance::Balancer;
use crate::command::forward::{ForwardResponse, LeaderHead, head_request};

const RETRY_AFTER: Duration = Duration::from_millis(5);

/// The latest head that a leader has reported to this node.
#[derive(Debug, Default)]
pub(crate) struct LastHead(Mutex<ReportedHead>);

/// A head that the leader had at some time between the request and the response.
#[derive(Clone, Copy, Debug, Default)]
struct ReportedHead {
    head: LeaderHead,
    asked: Duration,
    received: Duration,
}

impl Balancer {
    /// The head of this node; none unless it leads.
    pub(crate) fn own_head(&self, has_handler: bool) -> Option<LeaderHead> {
        let leadership = self.node.journal.leadership();
        (leadership.role == catga_journal::Role::Leader).then(|| LeaderHead {
            term: leadership.term,
            applied: self.node.journal.applied().get().0,
            time_ms: self.node.journal.time_ms().unwrap_or_default(),
            sends: self.sends.get() as u64,
            has_handler,
        })
    }

    /// Notes the response to a request from the time `asked`.
    pub(crate) fn note_head(&self, head: &LeaderHead, asked: Duration) {
        let Some(balance) = self.balance.as_ref().filter(|_| !self.node.leads()) else { return };
        let mut last = balance.last_head.0.lock();
        let order = |head: &LeaderHead| (head.term, head.applied, head.time_ms);
        if order(head) >= order(&last.head) {
            *last = ReportedHead { head: *head, asked, received: self.node.host.now() };
            self.sends.correct(self.sends.get(), head.sends.min(u32::MAX.into()) as usize);
        }
    }

    /// The journal time that has certainly been reached.
    pub(crate) fn journal_time_ms(&self) -> u64 {
        *self.journal_times_ms().start()
    }

    /// The earliest and the latest value that the journal time may have. What is due follows from the first, and new
    /// durations count from the second.
    ///
    /// A follower's journal time lags by the replication delay, which is unbounded, so a balanced follower uses its
    /// leader's.
    pub(crate) fn journal_times_ms(&self) -> RangeInclusive<u64> {
        let own = self.node.journal.time_ms().unwrap_or_default();
        let Some(balance) = &self.balance else { return own..=own };
        let ReportedHead { head, asked, received } = *balance.last_head.0.lock();
        if head.term != self.node.journal.term() || head.term == 0 || self.node.leads() {
            return own..=own;
        }
        let now = self.node.host.now();
        let counted_since = |time| {
            own.max(head.time_ms.saturating_add(now.saturating_sub(time).as_millis() as u64))
        };
        // The leader's reading is rounded down too.
        counted_since(received)..=counted_since(asked).saturating_add(1)
    }

    /// Waits a bounded time until the leader has applied `offset`, before a balanced node answers locally.
    ///
    /// If all nodes read the log from an external server, a follower may apply an entry before the leader. The
    /// caller's next command starts from the leader's head, and must see this effect.
    pub(crate) async fn wait_for_leader(&self, offset: Offset) {
        let Some(balance) = &self.balance else { return };
        let has_applied =
            || self.node.leads() || balance.last_head.0.lock().head.applied >= offset.0;
        let until = self.node.host.now().saturating_add(self.node.limits.visible_wait);
        let ask = async {
            let mut is_first = true;
            while !has_applied() {
                if !std::mem::take(&mut is_first) {
                    self.node.host.sleep(RETRY_AFTER).await;
                }
                let Some(leader) = self.node.journal.leadership().leader.filter(|_| !has_applied())
                else {
                    continue;
                };
                let asked = self.node.host.now();
                let request = head_request("", self.node.limits.visible_wait);
                match balance.heads.send(&leader, request, until).await.map(ForwardResponse::decode)
                {
                    Ok(Ok(ForwardResponse::Head(head))) => self.note_head(&head, asked),
                    // The leader's release has no balanced execution, so it uses a Raft log and the wait is
                    // unnecessary.
                    Ok(Ok(ForwardResponse::Failed { retry: false, .. })) => break,
                    _ => {}
                }
            }
        };
        let _ = self.node.deadlines.by(until, ask).await;
    }
}
