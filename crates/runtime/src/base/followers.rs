//! Tells the live readers of single streams when their streams change.
//!
//! One task reads the new events for all of them. If each did, an event would cost as much as there are readers.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_core::{Offset, StreamName};
use catga_host::AbortOnDrop;
use catga_journal::{Filter, Journal, Watermark};
use parking_lot::Mutex;

use super::context::NodeContext;
use super::race::{unless, yield_now};

/// The number of events in one read.
const PAGE: usize = 1024;

/// The number of effects after which all readers are woken, since they look for forgotten events only near their cursors.
const QUIET_MAX: u64 = 8192;

/// The followed streams of one node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Followers(Arc<Mutex<Followed>>);

#[derive(Debug, Default)]
struct Followed {
    /// The number of followers of each stream, and the last offset at which it may have changed.
    /// A tree, since tens of thousands may come and go.
    streams: BTreeMap<StreamName, (usize, Arc<Watermark>)>,
    /// How far the task has read. That may be ahead of the applied watermark.
    upto: Offset,
    /// Runs while there are streams.
    task: Option<AbortOnDrop>,
}

/// Follows one stream until it is dropped.
pub(crate) struct Follower {
    all: Followers,
    stream: StreamName,
    changed: Arc<Watermark>,
}

impl Followers {
    async fn run(self, journal: Arc<dyn Journal>, mut after: Offset) {
        while journal.applied().reach(after.next()).await {
            let page = journal.page(after, &Filter::All, PAGE).await;
            let upto = page.as_ref().map_or(journal.applied().get(), |page| page.upto);
            let mut changed = Vec::new();
            {
                let mut followed = self.0.lock();
                followed.upto = followed.upto.max(upto);
                match page {
                    Ok(page) if after.0 / QUIET_MAX == upto.0 / QUIET_MAX => {
                        for event in &page.events {
                            changed.extend(followed.streams.get(&event.meta.stream).cloned());
                        }
                    }
                    // After a fault, each reader finds out whether its stream is affected.
                    _ => changed.extend(followed.streams.values().cloned()),
                }
            }
            for (_, changed) in &changed {
                changed.advance(upto);
            }
            after = upto;
            yield_now().await;
        }
    }
}

impl Follower {
    pub(crate) fn new(node: &NodeContext, stream: StreamName) -> Self {
        let (all, mut followed) = (node.followers.clone(), node.followers.0.lock());
        // Read under the lock, so that the task reports each later event.
        let applied = node.journal.applied().get().max(followed.upto);
        followed.task.get_or_insert_with(|| {
            let run = all.clone().run(node.journal.clone(), applied);
            AbortOnDrop(node.host.spawn("followers", Box::pin(run)))
        });
        let (count, changed) = followed.streams.entry(stream.clone()).or_default();
        if *count == 0 {
            changed.advance(applied);
        }
        *count += 1;
        Self { all, stream, changed: Arc::clone(changed) }
    }

    /// Waits until the stream may have an event at `offset` or later. False if the journal closes before that offset.
    pub(crate) async fn reach(&self, journal: &dyn Journal, offset: Offset) -> bool {
        unless(journal.applied().reach(Offset(u64::MAX)), self.changed.reach(offset)).await;
        journal.applied().reach(offset).await
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut followed = self.all.0.lock();
        match followed.streams.get_mut(&self.stream) {
            Some((count, _)) if *count > 1 => *count -= 1,
            _ => _ = followed.streams.remove(&self.stream),
        }
        if followed.streams.is_empty() {
            followed.task = None;
        }
    }
}
