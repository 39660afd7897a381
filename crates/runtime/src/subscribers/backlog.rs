//! Finds out how long the oldest event after the cursor of each subscriber or outbox has waited.
//!
//! The task of a subscriber cannot tell, since it reads no events while it is paused or its broker is down. So one task
//! of the node looks at most once a second, and reads only for the subscribers that are behind.

use std::sync::Arc;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset, Timestamp};

use super::Subscription;
use super::delivery::target::SubscriptionTarget;
use crate::base::context::NodeContext;

/// The shortest time between two looks.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// What the last look has found after the cursor of one subscriber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    cursor: Offset,
    /// The offset up to which the node had applied the journal.
    head: Offset,
    /// The subscriber has no event between `cursor` and this offset, so the next look need not read that part again.
    empty_upto: Offset,
    /// The time of the first event after `empty_upto`; `None` if there is no such event.
    oldest: Option<Timestamp>,
}

impl Backlog {
    /// How long the oldest event has waited at `now_ms`, if the cursor is at `cursor` by now.
    pub(super) fn age(self, cursor: Offset, now_ms: u64) -> Option<Duration> {
        if cursor >= self.head {
            return None;
        }
        Some(Duration::from_millis(now_ms.saturating_sub(self.oldest?.as_millis())))
    }
}

/// Keeps the [`Backlog`] of each subscription current, until the journal closes.
pub(super) async fn follow(node: Arc<NodeContext>, subscriptions: Vec<Arc<Subscription>>) {
    let host = &*node.host;
    let journal = &*node.journal;
    let mut patience = LOOK_INTERVAL;
    loop {
        host.sleep(LOOK_INTERVAL).await;
        let head = journal.applied().get();
        let mut has_changed = false;
        let mut is_any_behind = false;
        for subscription in &subscriptions {
            let before = *subscription.backlog.lock();
            // The subscriber reports a failing read itself.
            let after = look(subscription, journal, head, before).await.unwrap_or(before);
            *subscription.backlog.lock() = after;
            has_changed |= after != before;
            is_any_behind |= after.oldest.is_some();
        }

        // A subscriber with `each = "node"` moves its cursor without an effect, so a backlog also needs a timer. The
        // timer slows down while nothing moves, as during a pause of a week.
        patience = if has_changed { LOOK_INTERVAL } else { patience.saturating_mul(2) };
        let next_effect = journal.applied().reach(head.next());
        let is_open = if is_any_behind {
            timeout(host, patience, next_effect).await.unwrap_or(true)
        } else {
            next_effect.await
        };
        if !is_open {
            return;
        }
    }
}

/// Finds the first event after the cursor of `subscription`. It reads nothing if that is still the event of `before`.
async fn look(
    subscription: &Subscription,
    journal: &dyn Journal,
    head: Offset,
    before: Backlog,
) -> Result<Backlog, Fault> {
    let is_owner = subscription.status.lock().is_owner;
    // The backlog of an inbox is not in the journal.
    if !is_owner || matches!(subscription.target, SubscriptionTarget::Inbox(_)) {
        return Ok(Backlog::default());
    }

    let cursor = subscription.status.lock().cursor;
    let mut backlog = Backlog { cursor, head, ..before };
    // A hand-over can move the cursor back.
    if cursor < before.cursor || cursor > before.empty_upto {
        backlog.empty_upto = cursor;
        backlog.oldest = None;
    }

    let filter = Filter::Names(subscription.events);
    if backlog.oldest.is_none() && backlog.empty_upto < head {
        let page = journal.page(backlog.empty_upto, &filter, 1).await?;
        backlog.empty_upto = page.upto;
        if let Some(first) = page.events.first() {
            backlog.empty_upto = Offset(first.meta.position.offset.0.saturating_sub(1));
            backlog.oldest = Some(first.meta.at);
        }
    }
    Ok(backlog)
}
