//! Wakes readers that wait for new events of a single stream, when that stream gets some.
//!
//! Each such reader holds a [`Follower`], which has nothing to do with a follower in Raft. One task of the node reads
//! all new events, and wakes only the readers of the streams that have changed. If each reader watched the journal
//! itself, the cost of every event would grow with the number of readers.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_host::AbortOnDrop;
use catga_journal::{Filter, Journal, Page, Watermark};
use catga_vocabulary::{Fault, Offset, StreamName};
use parking_lot::Mutex;

use super::context::NodeContext;
use super::race::{unless, yield_now};

/// The number of events that the task reads at once.
const PAGE: usize = 1024;

/// All readers are woken each time the journal has grown by this many effects, even if their streams are unchanged.
///
/// After each read, a reader checks whether it has missed events that were forgotten. That check covers only the first
/// `CHECKED_MAX` effects after its cursor (see `history/events/live.rs`). Waking the reader of a quiet stream moves its
/// cursor forward, so that the stream's next event is within the range of the check.
const QUIET_MAX: u64 = 8192;

/// The followed streams of one node. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Followers(Arc<Mutex<Followed>>);

/// The state that the followers and the task share.
#[derive(Debug, Default)]
struct Followed {
    /// A tree and not a sorted vector, since tens of thousands of streams may come and go.
    streams: BTreeMap<StreamName, FollowedStream>,
    /// The offset up to which the task has read. It may be ahead of the journal's `applied` watermark.
    upto: Offset,
    /// The task that reads new events. It runs only while a stream is followed.
    task: Option<AbortOnDrop>,
}

/// A stream with at least one follower.
#[derive(Debug, Default)]
struct FollowedStream {
    follower_count: usize,
    /// The last offset at which the stream may have changed. The followers wait on this watermark.
    changed: Arc<Watermark>,
}

/// The registration of one reader for one stream. Dropping it ends the registration.
pub(crate) struct Follower {
    followers: Followers,
    stream: StreamName,
    /// The last offset at which the stream may have changed.
    changed: Arc<Watermark>,
}

impl Followers {
    /// Reads all events after the offset `after` and wakes the readers of their streams, until the journal closes.
    async fn run(self, journal: Arc<dyn Journal>, mut after: Offset) {
        while journal.applied().reach(after.next()).await {
            journal.note_reader();
            let page = journal.page(after, &Filter::All, PAGE).await;
            let upto = page.as_ref().map_or(journal.applied().get(), |page| page.upto);

            // The watermarks are collected first, so that no reader is woken while the lock is held.
            let watermarks = self.0.lock().advance(page, after, upto);
            for changed in &watermarks {
                changed.advance(upto);
            }

            after = upto;
            // With a backlog, the awaits above may always be ready, and this loop would occupy its thread.
            yield_now().await;
        }
    }
}

impl Followed {
    /// Notes that the task has read `page`, which covers the offsets `(after, upto]`. Returns the watermarks of the
    /// streams whose readers must be woken.
    fn advance(
        &mut self,
        page: Result<Page, Fault>,
        after: Offset,
        upto: Offset,
    ) -> Vec<Arc<Watermark>> {
        self.upto = self.upto.max(upto);

        let is_time_to_wake_all = after.0 / QUIET_MAX != upto.0 / QUIET_MAX;
        let watermark = |stream: &FollowedStream| Arc::clone(&stream.changed);
        match page {
            Ok(page) if !is_time_to_wake_all => {
                let changed =
                    page.events.iter().filter_map(|event| self.streams.get(&event.meta.stream));
                changed.map(watermark).collect()
            }
            // A failed read also wakes all readers. Each then finds out for itself whether its stream is affected.
            _ => self.streams.values().map(watermark).collect(),
        }
    }
}

impl Follower {
    /// Begins to follow `stream`. The first follower of a node starts the task.
    pub(crate) fn new(node: &NodeContext, stream: StreamName) -> Self {
        let followers = node.followers.clone();
        let mut followed = node.followers.0.lock();

        // Read the offset under the lock. Otherwise the task could process a later event of the stream before the
        // stream is registered, and would not wake this reader.
        let applied = node.journal.applied().get().max(followed.upto);
        followed.task.get_or_insert_with(|| {
            let run = followers.clone().run(node.journal.clone(), applied);
            AbortOnDrop(node.host.spawn("followers", Box::pin(run)))
        });

        let entry = followed.streams.entry(stream.clone()).or_default();
        if entry.follower_count == 0 {
            // Treat the stream as changed at `applied`: the task has not watched it so far, so it may have changed at
            // any offset up to there.
            entry.changed.advance(applied);
        }
        entry.follower_count += 1;
        Self { followers, stream, changed: Arc::clone(&entry.changed) }
    }

    /// Waits until the stream may have an event at `offset` or later. Returns false if the journal closes before it has
    /// applied `offset`.
    pub(crate) async fn reach(&self, journal: &dyn Journal, offset: Offset) -> bool {
        // No journal reaches the highest offset, so the first future is ready only when the journal closes.
        unless(journal.applied().reach(Offset(u64::MAX)), self.changed.reach(offset)).await;
        // Also wait until `offset` is applied, since the task may have read ahead of the `applied` watermark.
        journal.applied().reach(offset).await
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut followed = self.followers.0.lock();
        match followed.streams.get_mut(&self.stream) {
            Some(entry) if entry.follower_count > 1 => entry.follower_count -= 1,
            _ => {
                followed.streams.remove(&self.stream);
            }
        }
        if followed.streams.is_empty() {
            // Dropping the handle aborts the task.
            followed.task = None;
        }
    }
}
