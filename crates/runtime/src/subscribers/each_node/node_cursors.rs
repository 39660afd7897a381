//! Opens the cursors of all subscribers with `each = "node"` when the node starts, and keeps their files up to date.
//!
//! A delivery never waits for the disk: it only moves its [`NodeCursor`] in memory. One background thread writes the
//! moved cursors within milliseconds, after which they survive a crash of the process. The thread syncs them about a
//! second later, after which they also survive a power loss. A shutdown writes and syncs them a last time.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::Journal;
use catga_journal::segment::SegmentError;
use catga_vocabulary::{Fault, FaultCode, Offset, StartFrom};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::cursor_store::{CursorKey, CursorStore};
use super::node_cursor::{NodeCursor, SaveMode};
use crate::subscribers::Subscription;

/// The minimum time between two writes, so that a burst of deliveries causes few of them.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

/// The time from a write to its sync, and between the retries after a failure.
const SYNC_AFTER: Duration = Duration::from_secs(1);

/// How long a stopping node waits for the last write.
const FINAL_WRITE_WAIT: Duration = Duration::from_secs(10);

/// The stored cursors of all subscribers with `each = "node"`, including those under their methods' `past_name`s.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeCursors {
    pub(crate) all: Vec<Arc<NodeCursor>>,
    /// Notified when a cursor has moved.
    moved: Arc<Notify>,
}

impl NodeCursors {
    /// Opens the cursors of `subscriptions`, on one thread for each subscriber. `now` is the head of the journal, where
    /// a new subscriber with `from = "now"` begins.
    ///
    /// # Errors
    /// When a file may be intact but cannot be read, or when the file of a new subscriber with `from = "now"` cannot be
    /// created. The node must not start then.
    pub(crate) async fn open<'a>(
        subscriptions: impl Iterator<Item = &'a Arc<Subscription>>,
        host: &Arc<dyn Host>,
        store: &CursorStore,
        journal: &Arc<dyn Journal>,
        now: Offset,
    ) -> Result<Self, Fault> {
        let failure = Arc::new(Mutex::new(None));
        let moved = Arc::<Notify>::default();

        let mut opening = Vec::new();
        for subscription in subscriptions {
            let subscription = subscription.clone();
            let store = store.clone();
            let moved = moved.clone();
            let open = {
                let subscription = subscription.clone();
                let journal = journal.clone();
                let failure = failure.clone();
                async move {
                    match open_cursors(&subscription, &store, &journal, now, &moved).await {
                        Ok(cursors) => _ = subscription.node_cursors.set(cursors),
                        Err(error) => *failure.lock() = Some(unreadable(&error)),
                    }
                }
            };
            opening.push((subscription, host.spawn_thread("cursor", Box::pin(open))));
        }

        // All threads are awaited, also after a failure.
        let mut all = Vec::new();
        for (subscription, task) in opening {
            task.await;
            // With `from = "now"`, fail the start if a file could not be created. Its cursor would be new again at the
            // next start, and would skip the events in between. After a restore, that of a past name is new too. With
            // `from = "start"`, the subscriber would only repeat events.
            for cursor in subscription.node_cursors() {
                if subscription.from == StartFrom::Now
                    && let Some(error) = cursor.creation_error().await
                {
                    let message = format!(
                        "cannot write where the new subscriber `{}` begins, so it could miss events: {error}; \
                         start again when the disk can be written, or without that subscriber",
                        subscription.name
                    );
                    *failure.lock() = Some(Fault::new(FaultCode::StorageFull, message));
                }
            }
            all.extend_from_slice(subscription.node_cursors());
        }

        match failure.lock().take() {
            Some(fault) => Err(fault),
            None => Ok(Self { all, moved }),
        }
    }

    /// Writes the cursors as they move, and syncs them [later](SYNC_AFTER). It never returns and it blocks, so it needs
    /// a thread of its own.
    pub(crate) async fn run(self, host: Arc<dyn Host>) {
        // When the next sync is due. `None` while all cursors are durable.
        let mut sync_at: Option<Duration> = None;
        loop {
            let now = host.now();
            let is_sync_due = sync_at.is_some_and(|at| at <= now);
            let mode = if is_sync_due { SaveMode::WriteAndSync } else { SaveMode::WriteOnly };
            let all_durable = self.save(mode).await;
            if all_durable {
                sync_at = None;
            } else if is_sync_due || sync_at.is_none() {
                // A sync has failed, or this is the first write since the last sync. Further writes do not postpone the
                // sync, or a busy subscriber would never get one.
                sync_at = Some(now + SYNC_AFTER);
            }

            host.sleep(WRITE_INTERVAL).await;
            let moved = self.moved.notified();
            match sync_at {
                None => moved.await,
                Some(at) => _ = timeout(&*host, at.saturating_sub(host.now()), moved).await,
            }
        }
    }

    /// Makes the final cursors durable, once the subscribers have stopped. It gives up after [`FINAL_WRITE_WAIT`], so
    /// that a hanging disk cannot prevent the shutdown.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        if self.all.is_empty() {
            return;
        }
        let cursors = self.clone();
        let save = async move { _ = cursors.save(SaveMode::WriteAndSync).await };
        let mut saved = host.spawn_thread("cursors", Box::pin(save));
        if timeout(&**host, FINAL_WRITE_WAIT, &mut saved).await.is_err() {
            tracing::warn!(
                "the cursors of subscribers were not written within {FINAL_WRITE_WAIT:?}; the next \
                 start may repeat deliveries"
            );
            saved.abort();
        }
    }

    /// Saves the cursors that have moved. Returns true if all cursors are durable.
    async fn save(&self, mode: SaveMode) -> bool {
        let mut all_durable = true;
        for cursor in &self.all {
            all_durable &= cursor.save(mode).await;
        }
        all_durable
    }
}

/// Opens the subscriber's own cursor, and then the cursor of each `past_name` that has a file on this node. Blocks
/// the thread.
async fn open_cursors(
    subscription: &Subscription,
    store: &CursorStore,
    journal: &Arc<dyn Journal>,
    now: Offset,
    moved: &Arc<Notify>,
) -> Result<Vec<Arc<NodeCursor>>, SegmentError> {
    let mut cursors = Vec::new();
    let beginning = subscription.beginning(now);
    for subscriber in subscription.cursor_names() {
        let key = CursorKey { subscriber, incarnation: journal.incarnation() };
        // No file is created for a past name. If a past name has no file, its methods use the subscriber's own
        // cursor.
        if subscriber == subscription.name || !matches!(store.open(key).await, Ok(None)) {
            let store = store.clone();
            let journal = journal.clone();
            let moved = moved.clone();
            let cursor = NodeCursor::open(store, journal, key, beginning, moved).await?;
            cursors.push(Arc::new(cursor));
        }
    }
    Ok(cursors)
}

/// The fault that ends the start of a node if a file or the directory of the cursors cannot be read.
pub(crate) fn unreadable(error: &SegmentError) -> Fault {
    let message = format!(
        "cannot read {error}; a subscriber could repeat or miss events, so start again, or move the file \
         away if the error stays"
    );
    Fault::new(FaultCode::Unreadable, message)
}
