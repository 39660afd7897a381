use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset, StartFrom};
use catga_host::{Host, timeout};
use catga_journal::Journal;
use catga_journal::segment::SegmentError;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::cursor_store::{CursorKey, CursorStore};
use super::node_cursor::NodeCursor;
use crate::subscribers::Subscription;

const LOG_TARGET: &str = "catga_runtime::read::subscription::node_cursors";

const WRITE_INTERVAL: Duration = Duration::from_millis(5);

/// The time from a write to its sync.
const SYNC_AFTER: Duration = Duration::from_secs(1);

/// How long a stopping node waits for the last write.
const FINAL_WRITE_WAIT: Duration = Duration::from_secs(10);

/// Writes the cursors of all subscribers with `each = "node"` to disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeCursors {
    pub(crate) all: Vec<Arc<NodeCursor>>,
    /// Notified when a cursor has moved.
    moved: Arc<Notify>,
}

impl NodeCursors {
    /// Reads the cursors of `subscriptions`, each on a thread of its own. The journal is at `now`.
    pub(crate) async fn open<'a>(
        subscriptions: impl Iterator<Item = &'a Arc<Subscription>>,
        host: &Arc<dyn Host>,
        store: &CursorStore,
        (journal, now): (&Arc<dyn Journal>, Offset),
    ) -> Result<Self, Fault> {
        let failure = Arc::new(Mutex::new(None));
        let moved = Arc::<Notify>::default();
        let mut opening = Vec::new();
        let mut all = Vec::new();
        for subscription in subscriptions {
            let subscription = subscription.clone();
            let store = store.clone();
            let moved = moved.clone();
            let open = {
                let subscription = subscription.clone();
                let journal = journal.clone();
                let failure = failure.clone();
                async move {
                    match subscription.open_cursors(&store, (&journal, now), &moved).await {
                        Ok(cursors) => _ = subscription.node_cursors.set(cursors),
                        Err(error) => *failure.lock() = Some(unreadable(&error)),
                    }
                }
            };
            opening.push((subscription, host.spawn_thread("cursor", Box::pin(open))));
        }
        for (subscription, task) in opening {
            task.await;
            let Some(cursor) = subscription.node_cursor_of(None) else { continue };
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
            all.extend_from_slice(subscription.node_cursors());
        }
        failure.lock().take().map_or(Ok(Self { all, moved }), Err)
    }

    /// Writes the cursors as they move and syncs them [later](SYNC_AFTER). Blocks.
    pub(crate) async fn run(self, host: Arc<dyn Host>) {
        let mut sync_at: Option<Duration> = None;
        loop {
            let now = host.now();
            let syncs = sync_at.is_some_and(|at| at <= now);
            sync_at = match self.save(syncs).await {
                true => None,
                false if syncs => Some(now + SYNC_AFTER),
                false => sync_at.or(Some(now + SYNC_AFTER)),
            };
            host.sleep(WRITE_INTERVAL).await;
            let moved = self.moved.notified();
            match sync_at {
                None => moved.await,
                Some(at) => _ = timeout(&*host, at.saturating_sub(host.now()), moved).await,
            }
        }
    }

    /// Makes the last cursors durable, once the subscribers have stopped.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        if self.all.is_empty() {
            return;
        }
        let last = self.clone();
        let save = async move { _ = last.save(true).await };
        let mut saved = host.spawn_thread("cursors", Box::pin(save));
        if timeout(&**host, FINAL_WRITE_WAIT, &mut saved).await.is_err() {
            tracing::warn!(target: LOG_TARGET,
                "the cursors of subscribers were not written within {FINAL_WRITE_WAIT:?}; the next \
                 start may repeat deliveries"
            );
            saved.abort();
        }
    }

    /// Writes the cursors that have moved, and syncs them if `syncs`. Returns true if all are durable.
    async fn save(&self, syncs: bool) -> bool {
        let mut durable = true;
        for cursor in &self.all {
            durable &= cursor.save(syncs).await;
        }
        durable
    }
}

impl Subscription {
    /// Opens its own cursor, and those of its past names that this node has. Blocks.
    async fn open_cursors(
        &self,
        store: &CursorStore,
        (journal, now): (&Arc<dyn Journal>, Offset),
        moved: &Arc<Notify>,
    ) -> Result<Vec<Arc<NodeCursor>>, SegmentError> {
        let mut cursors = Vec::new();
        let beginning = self.beginning(now);
        for subscriber in self.cursor_names() {
            let key = CursorKey { subscriber, incarnation: journal.incarnation() };
            if subscriber == self.name || !matches!(store.open(key).await, Ok(None)) {
                let store = store.clone();
                let journal = journal.clone();
                let moved = moved.clone();
                let cursor = NodeCursor::open(store, journal, key, beginning, moved).await?;
                cursors.push(Arc::new(cursor));
            }
        }
        Ok(cursors)
    }

    pub(crate) fn node_cursors(&self) -> &[Arc<NodeCursor>] {
        self.node_cursors.get().map_or(&[], Vec::as_slice)
    }

    /// The stored cursor that decides about the events of a method with this `past_name`.
    pub(crate) fn node_cursor_of(&self, past_name: Option<&str>) -> Option<&Arc<NodeCursor>> {
        let all = self.node_cursors();
        all.iter().find(|it| Some(it.key.subscriber) == past_name).or(all.first())
    }
}

/// The fault of a start that cannot read a file of the cursors.
pub(crate) fn unreadable(error: &SegmentError) -> Fault {
    let message = format!(
        "cannot read {error}; a subscriber could repeat or miss events, so start again, or move the file \
         away if the error stays"
    );
    Fault::new(FaultCode::Unreadable, message)
}
