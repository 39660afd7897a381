//! [`ClusterChanges`], a stream by which a program follows the leadership of its cluster.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt};

use crate::base::context::leadership_changed;
use crate::base::race::unless;
use crate::{ClusterStatus, Node};

/// A stream that yields the status of the cluster at once, and again after each change of its leadership.
///
/// [`ClusterView::changes`](crate::ClusterView::changes) returns it. The stream keeps the node running.
#[must_use = "a stream does nothing unless it is read"]
pub struct ClusterChanges(Pin<Box<dyn Stream<Item = ClusterStatus> + Send>>);

impl ClusterChanges {
    pub(crate) fn new(node: Node) -> Self {
        let reader = StatusReader { node, last: None };
        Self(Box::pin(unfold(reader, StatusReader::advance).fuse()))
    }

    /// Waits for the next status. A slow reader gets only the latest status. Returns `None` once the node drains or has
    /// failed.
    ///
    /// # Cancel safety
    /// Dropping the future loses no change.
    pub async fn next(&mut self) -> Option<ClusterStatus> {
        self.0.next().await
    }
}

impl Stream for ClusterChanges {
    type Item = ClusterStatus;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ClusterStatus>> {
        self.0.poll_next_unpin(cx)
    }
}

catga_vocabulary::format_by!(Debug for ClusterChanges, |_, f| f.write_str("ClusterChanges"));

/// The state of a [`ClusterChanges`] between two items.
struct StatusReader {
    node: Node,
    /// The status that the stream has yielded last; `None` before the first item.
    last: Option<ClusterStatus>,
}

impl StatusReader {
    /// One step of the stream: returns the next item, and the state after that item.
    async fn advance(mut self) -> Option<(ClusterStatus, Self)> {
        let status = self.next_status().await?;
        self.last = Some(status.clone());
        Some((status, self))
    }

    /// Waits until the leadership differs from that in the last status. `None` if the node drains or fails first.
    async fn next_status(&self) -> Option<ClusterStatus> {
        let node = &self.node;
        let journal = &*node.0.context.journal;
        let changed = async {
            loop {
                // Read the counter before the status, so that a change between the two reads ends the wait below.
                let changes = journal.leadership_changes().get();
                let status = node.cluster().status();
                match &self.last {
                    Some(last) if has_same_leadership(last, &status) => {}
                    _ => return status,
                }
                leadership_changed(journal, changes).await;
            }
        };
        // Ready as soon as the node drains or fails.
        let ended = unless(node.0.scheduling.scheduler.draining(), node.failed());
        unless(ended, changed).await
    }
}

/// True if the term, the leader and the state of this node are equal. Other fields, such as the members, may differ.
fn has_same_leadership(last: &ClusterStatus, now: &ClusterStatus) -> bool {
    last.term == now.term && last.leader == now.leader && last.state == now.state
}
